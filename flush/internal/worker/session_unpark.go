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
	cleanLaps   int   // how often the last page was reached since a removal or a request
}

const (
	// restAfterLaps ensures that every record is checked before the cleanup slows down. The first lap may be partial.
	restAfterLaps = 2

	// The cleanup then checks 50 keys per second, or fewer entries, each of which takes three more commands.
	restPerRecord = 20 * time.Millisecond
	restPerEntry  = 3 * restPerRecord
)

// advance moves on to the next page, and returns how long to rest first. Removals come in bursts, so finding one
// restores the full pace, as does a scan request.
func (c *parkedCleanup) advance(check ledger.ParkedCheck, scanRequest int64) time.Duration {
	if len(check.Removed) > 0 || scanRequest != c.scanRequest {
		c.cleanLaps = 0
	}
	if isLastPage := check.Next == ""; isLastPage {
		c.cleanLaps++
	}
	c.cursor = check.Next
	c.scanRequest = scanRequest

	if c.cleanLaps < restAfterLaps {
		return 0
	}
	return time.Duration(check.Records)*restPerRecord + time.Duration(check.Entries)*restPerEntry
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
	check, err := s.job.Ledger.FindRemovedParked(ctx, s.cleanup.cursor)
	if len(check.Removed) > 0 {
		err = s.unpark(ctx, b, check.Removed)
	}
	if err != nil {
		// A warning is enough: if Redis is failing, the batches report it.
		s.job.WarnOnce("", "failed to check whether parked keys still exist; will retry", "error", err)
	}

	// The delay grows with the time that this step took, which limits the cleanup's share of the worker's time.
	rest := s.cleanup.advance(check, b.Control.ScanRequest()) // move on even if this page failed
	delay := max(job.ControlInterval, job.PollSleepFactor*time.Since(began), rest)
	s.cleanup.dueAt = time.Now().Add(delay)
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
