package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A parkedCleanup tracks the search for parked keys and entries that were removed from Redis. Dirty marks aren't
// enough: expiration sets no mark, and a mark doesn't say which entry was removed.
type parkedCleanup struct {
	cursor      string
	dueAt       time.Time
	scanRequest int64 // the last scan request seen; a new one makes the cleanup due immediately
}

func (c *parkedCleanup) isDue(control ledger.Control, now time.Time) bool {
	return control.ScanRequest() != c.scanRequest || !now.Before(c.dueAt)
}

// makeDue makes the next pass look for removed keys and entries, however recently that was done.
func (c *parkedCleanup) makeDue() { c.dueAt = time.Time{} }

// unparkRemoved runs the next step of the cleanup if it is due. b is the first batch of a pass.
func (s *Session) unparkRemoved(ctx context.Context, b *pendingBatch) {
	began := time.Now()
	if !b.HasParked || b.stopErr != nil || !s.cleanup.isDue(b.Control, began) {
		return
	}
	if err := s.unparkNextPage(ctx, b); err != nil {
		// A warning is enough: if Redis is failing, the batches report it.
		s.job.WarnOnce("", "failed to check whether parked keys still exist; will retry", "error", err)
	}

	// The delay grows with the time that this step took, which limits the cleanup's share of the worker's time.
	delay := max(job.ControlInterval, job.PollSleepFactor*time.Since(began))
	s.cleanup.dueAt = time.Now().Add(delay)
	s.cleanup.scanRequest = b.Control.ScanRequest()
}

// unparkNextPage checks one page of parked keys and entries. It unparks those that are gone.
func (s *Session) unparkNextPage(ctx context.Context, b *pendingBatch) error {
	removed, cursor, err := s.job.Ledger.FindRemovedParked(ctx, s.cleanup.cursor)
	s.cleanup.cursor = cursor // move on even if this page failed
	if err != nil {
		return err
	}
	if len(removed) == 0 {
		return nil
	}
	return s.unpark(ctx, b, removed)
}

// unpark unparks keys and entries that have left Redis, and records those whose values are lost.
func (s *Session) unpark(ctx context.Context, b *pendingBatch, removed []ledger.Parked) error {
	ack := ledger.NewAck(&b.Page)
	ack.Digests = make(map[string][]ledger.Digest)
	for _, parked := range removed {
		ack.UnparkEntry(parked.Key, parked.Entry)
		s.forgetValue(&parked, b.Control, &ack)
	}
	s.job.Log.Info("unparked keys or entries that no longer exist in Redis",
		"count", len(removed), "key", removed[0].Key)

	lost := lists.Filter(removed, func(parked ledger.Parked) bool { return rowsOutliveKey(s.job.Routes, parked.Key) })
	if err := s.job.Ledger.RecordUnwritten(ctx, lost); err != nil {
		return err
	}
	_, err := s.job.Acknowledge(ctx, s.Epoch(), &ack)
	return err
}

// forgetValue makes a removed key or entry count as changed if it reappears with the same value.
func (s *Session) forgetValue(parked *ledger.Parked, control ledger.Control, ack *ledger.Ack) {
	s.reader.forgetParked(parked)
	r, _ := s.job.Routes.Match(parked.Key)
	if r == nil {
		return
	}
	if r.Take && s.consumer != nil {
		// The consumer remembers the keys that it has parked, and wouldn't park this one again.
		s.consumer.ForgetReport(parked.Key)
	} else if r.HasDigests(control) {
		// Replace the key's digest with the placeholder "kept" (its rows stay). No value hashes to that, so a scan
		// sees any value as a change.
		ack.Digests[r.Name] = append(ack.Digests[r.Name], ledger.Digest{Key: parked.Key, Sum: ledger.SumKept})
	}
}

// rowsOutliveKey reports whether a Redis key's rows are meant to stay after the key is gone. If so, a value that
// expires while it is parked is lost. Otherwise, its row would have been deleted anyway.
func rowsOutliveKey(routes route.Routes, key string) bool {
	r, _ := routes.Match(key)
	switch {
	case r == nil:
		return false // no mapping writes this key
	case r.Mapper.Type == rows.Stream:
		return true
	case r.OwnsRows && (r.DeletesMissing || r.ScanDeletes > 0):
		return false // the rows are deleted when a batch or a scan finds the key missing
	case r.FamilyDeletesEntries():
		return false // each row is deleted with its field or member
	default:
		return true
	}
}
