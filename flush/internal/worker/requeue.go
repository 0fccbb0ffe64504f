package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
)

// requeueMarks brings back the marks that were put aside and may be flushed now. The next pass takes them. A mark that
// was put aside, or deferred, is one of these:
//
//   - held: its mapping was paused. It is in the set Keys.Held of that mapping, and comes back once the pause has ended.
//   - waiting: its row could not be written yet, for example because it was busy or referred to a missing row. It is in
//     the set Keys.Waiting, and comes back when isRequeueDue says so.
//   - stranded: it is in no set that this worker reads, as after the removal of a paused mapping. It comes back at once.
func (s *Session) requeueMarks(ctx context.Context, p *ledger.Page) error {
	if p.HasStranded {
		s.job.Log.Info("bringing back marks that were put aside for a table that no mapping has")
		if err := s.job.Ledger.RequeueStranded(ctx); err != nil {
			return err
		}
	}
	resumed, err := s.breaker.beginPass(ctx, p.Control)
	if err != nil {
		return err
	}
	var sets []string
	for _, table := range p.HeldTables {
		if !s.breaker.paused[table] {
			sets = append(sets, s.job.Keys.Held(table))
		}
	}
	s.passIsDue = s.passIsDue || p.HasStranded || resumed || len(sets) > 0
	s.hasBusyMarks = s.hasBusyMarks && p.HasWaiting // the marks of busy rows are among the waiting ones
	if p.HasWaiting && s.isRequeueDue() {
		if err := s.requeueWaiting(ctx); err != nil {
			return err
		}
	}
	return s.job.Ledger.RequeueMarks(ctx, sets...)
}

// isRequeueDue reports whether the marks of rows that wait should come back. Reading many again takes a while,
// so the delay grows with s.deferred, the number of marks that were put there since the last time.
func (s *Session) isRequeueDue() bool {
	const costOfMark, longest = 200 * time.Microsecond, 30 * time.Second
	return time.Since(s.requeuedAt) >= min(max(batch.WaitingDelay, time.Duration(s.deferred)*costOfMark), longest)
}

func (s *Session) requeueWaiting(ctx context.Context) error {
	s.requeuedAt = time.Now()
	s.deferred = 0
	s.passIsDue = true
	return s.job.Ledger.RequeueMarks(ctx, s.job.Keys.Waiting)
}
