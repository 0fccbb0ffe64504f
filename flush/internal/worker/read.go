package worker

import (
	"cmp"
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A pendingBatch is a batch between its read and its acknowledgement.
type pendingBatch struct {
	*batch.Batch
	taken     take.TakenBatch
	position  string // of Redis, after the values were read; "" if the batch has only taken items
	stop      error  // why the batch must not be written, or nil
	hasNext   bool   // there are probably more marks
	isFull    bool   // a smaller size would have given it fewer rows
	isUnsized bool   // a deferred constraint may need its rows in one transaction, however long that takes
}

func (b *pendingBatch) isEmpty() bool { return len(b.Marks) == 0 && !b.taken.HasWork }

// readAlone reads a batch while no other one is on its way, after a check if one is due.
func (s *Session) readAlone(ctx context.Context) (*pendingBatch, error) {
	isDue := s.isCheckDue
	for range maxChecks {
		b, err := s.readBatch(ctx, nil, s.sizer.BatchSize(), isDue)
		if err == nil {
			if b.stop == nil {
				s.lastControl = b.Control
			}
			s.publishAnsweredRequest(b)
		}
		if !errors.Is(err, errCheckIsDue) {
			return b, err
		}
		if err := s.check(ctx, b.Control); err != nil {
			return nil, err
		}
		// A check has just run. A routine reason for another one, such as the interval or a new request, can wait for the
		// next batch.
		isDue = s.mustCheckBeforeWrite
	}
	return nil, errCheckIsDue
}

// readAhead reads a batch while another one is written. If a check is due, the batch is empty.
func (s *Session) readAhead(ctx context.Context, beingWritten []string, size int) (*pendingBatch, error) {
	b, err := s.readBatch(ctx, beingWritten, size, s.isCheckDue)
	if errors.Is(err, errCheckIsDue) {
		return &pendingBatch{Batch: batch.New(ledger.Page{}, s.pager)}, nil
	}
	return b, err
}

// readBatch reads marks, and then their values. A value that is newer than its mark is harmless, because its key
// has a newer mark. It leaves out the keys that are being written.
func (s *Session) readBatch(ctx context.Context, beingWritten []string, size int, isCheckDue func(ledger.Control) bool) (*pendingBatch, error) {
	if s.consumer != nil {
		s.consumer.AcceptTasks()
	}
	page, err := s.job.Ledger.NextPage(ctx, len(beingWritten), min(size, MaxBatch)) // step 1
	if err != nil {
		return nil, err
	}
	s.seenRequests = cmp.Or(s.seenRequests, page.Control.OperatorRequests())
	if s.pager.IsOutdated(page.Control) {
		s.pager = batch.NewPager(page.Control)
	}
	b := &pendingBatch{Batch: batch.New(page, s.pager)}
	b.Size = size
	b.DropMarks(beingWritten)
	b.stop = stopRequest(b.Control, s.Epoch())
	if b.stop != nil {
		return b, nil
	}

	// Values count only if Redis had the job's data both before and after they were read.
	control, err := s.guard.NoticeLoss(ctx, b.Control, nil)
	switch {
	case err != nil: // read nothing; a halt becomes b.stop below
	case isCheckDue(control):
		b.Control = control
		return b, errCheckIsDue
	case len(b.Marks) == 0:
		err = s.guard.ProbeCanaries(ctx, control)
	default:
		err = s.readValues(ctx, b) // steps 2 and 3
	}
	if err == nil && s.consumer != nil {
		b.Control = control                           // with AcceptEmpty, it may have a new generation
		err = s.consumer.Fill(ctx, b.Batch, &b.taken) // steps 2 and 3
	}
	if errors.Is(err, guard.ErrPaused) {
		b.stop, err = err, nil
		if s.consumer != nil && control.HasGoneBack() {
			_ = s.consumer.LookForMismatches(ctx, control) // only the status needs it, and the next pass tries again
		}
	}
	hasMoreMarks := len(page.Marks) == min(size, MaxBatch)
	hasManyRows := 2*len(b.Rows) >= min(size, source.MaxItems) // otherwise large values have cut the batch
	b.isFull = (hasMoreMarks && !b.IsCut) || (b.IsCut && hasManyRows) || b.taken.Items >= size
	// Marks can have moved up meanwhile, so a batch that was read ahead may not be the last one.
	b.hasNext = hasMoreMarks || b.IsCut || b.taken.HasWork || len(beingWritten) > 0
	return b, err
}

// readValues fills a batch, and makes sure that Redis has lost nothing that the rows have.
func (s *Session) readValues(ctx context.Context, b *pendingBatch) (err error) {
	if err := batch.Fill(ctx, s.job, b.Batch); err != nil {
		return err
	}
	if len(b.Rows)+len(b.Contents) == 0 {
		_, err = s.guard.CheckIntact(ctx, b.Keys())
		return err
	}
	var control ledger.Control
	slots := s.job.Redis.RemoteSlots(b.Keys())
	b.position, control, err = s.tracker.Advance(ctx, b.Control, slots)
	isBehind := errors.Is(err, ledger.ErrBehind)
	if isBehind {
		control, err = s.job.Ledger.ReadControl(ctx)
	}
	if err == nil {
		control, err = s.guard.NoticeLoss(ctx, control, slots)
	}
	if err == nil && isBehind {
		b.Control = control
		return errCheckIsDue
	}
	return err
}

// stopRequest returns why an operator wants the term with this epoch to stop, or nil.
func stopRequest(c ledger.Control, epoch int64) error {
	switch stepDown, requested := c.StepDown(); {
	case requested && stepDown == epoch:
		return ErrSteppedDown
	case c.LoadEpoch() > epoch:
		return ErrLoadClaimed
	case c.IsPaused():
		return guard.ErrPaused
	}
	return nil
}
