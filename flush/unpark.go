package flush

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// A parkedCleanup says how far a session has looked through the parked keys for those that have left Redis. No change
// tells of them all: a key can expire, and a mark does not say which entry is gone.
type parkedCleanup struct {
	cursor  string
	dueAt   time.Time
	request int64 // the last one of a drain, which does not wait for dueAt
}

// unparkRemoved forgets some parked keys and entries that Redis no longer has. b is the first batch of a pass.
func (s *Session) unparkRemoved(ctx context.Context, b *pendingBatch) {
	j, began := s.engine.job, time.Now()
	if !b.HasParked || b.stop != nil || (began.Before(s.cleanup.dueAt) && b.Control.ScanRequest() == s.cleanup.request) {
		return
	}
	removed, cursor, err := j.Ledger.FindRemovedParked(ctx, s.cleanup.cursor)
	ack := ledger.NewAck(&b.Page)
	ack.Digests = make(map[string][]ledger.Digest)
	for _, p := range removed { // if the same value comes back, it has to count as a change
		ack.UnparkEntry(p.Key, p.Entry)
		s.pager.ForgetItems([]*rows.Item{{Key: p.Key, Name: p.EntryName()}})
		if r, _ := j.Routes.Match(p.Key); r != nil && r.Take && s.consumer != nil {
			s.consumer.ForgetReport(p.Key)
		} else if r != nil && r.HasDigests(b.Control) {
			ack.Digests[r.Name] = append(ack.Digests[r.Name], ledger.Digest{Key: p.Key, Sum: ledger.SumKept})
		}
	}
	if len(removed) > 0 {
		j.Log.Info("parked keys or entries have left Redis, and are no longer parked", "count", len(removed), "key", removed[0].Key)
		_, err = j.Acknowledge(ctx, s.Epoch(), &ack)
	}
	if err != nil { // the batches report trouble with Redis
		j.WarnOnce("", "the worker can't tell whether parked keys have left Redis, and tries again", "error", err)
	}
	s.cleanup = parkedCleanup{cursor, time.Now().Add(max(job.ControlInterval, job.PollRest*time.Since(began))), b.Control.ScanRequest()}
}
