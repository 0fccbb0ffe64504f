package worker

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A pendingBatch is a batch that has been read but not yet acknowledged.
type pendingBatch struct {
	*batch.Batch
	taken take.TakenBatch

	// position is a timestamp that the worker advances in Redis after reading the values, and commits with the rows.
	// If Redis later has an older one, it has lost data. It is empty if the batch has only consumed entries.
	position string

	stopErr      error // why the batch must not be written, or nil
	needsCheck   bool  // the batch must be discarded, and read again after a check
	hasNext      bool  // more changes are probably pending
	isFull       bool  // the batch size limited the number of rows
	ignoresSizer bool  // a deferred constraint may need all rows in one transaction, however long that takes
}

func (b *pendingBatch) isEmpty() bool { return len(b.Marks) == 0 && !b.taken.HasWork }

// A checkPolicy reports whether a check must run before the next batch, given the current control hash.
type checkPolicy func(ledger.Control) bool

// readAlone reads a batch while no other batch is in flight. It first runs a check if one is due.
func (s *Session) readAlone(ctx context.Context) (*pendingBatch, error) {
	policy := s.isCheckDue
	for range maxChecks {
		b, err := s.readBatch(ctx, nil, s.sizer.BatchSize(), policy)
		if err != nil {
			return nil, err
		}
		if !b.needsCheck {
			if b.stopErr == nil {
				s.lastControl = b.Control
			}
			s.publishAnsweredRequest(b)
			return b, nil
		}
		if err := s.check(ctx, b.Control); err != nil {
			return nil, err
		}
		// A check has just run, so the next routine one can wait until after this batch.
		policy = s.isCheckRequired
	}
	return nil, errUnstableControl
}

// readAhead reads a batch while the keys in inFlight are being written. If a check is due, it returns an empty batch.
func (s *Session) readAhead(ctx context.Context, inFlight []string, size int) (*pendingBatch, error) {
	b, err := s.readBatch(ctx, inFlight, size, s.isCheckDue)
	if err != nil {
		return nil, err
	}
	if b.needsCheck {
		return &pendingBatch{Batch: batch.New(ledger.Page{}, s.pager)}, nil
	}
	return b, nil
}

// readBatch reads marks and then their values, skipping the keys in inFlight. If a value changes between the two
// reads, no change is lost, because its key is marked again.
func (s *Session) readBatch(ctx context.Context, inFlight []string, size int, needsCheck checkPolicy) (*pendingBatch, error) {
	if s.consumer != nil {
		s.consumer.AcceptTasks()
	}
	maxMarks := min(size, MaxBatch)
	page, err := s.job.Ledger.NextPage(ctx, len(inFlight), maxMarks)
	if err != nil {
		return nil, err
	}
	if s.seenRequests == "" {
		s.seenRequests = page.Control.OperatorRequests()
	}
	if s.pager.IsOutdated(page.Control) {
		s.pager = batch.NewPager(page.Control)
	}

	b := &pendingBatch{Batch: batch.New(page, s.pager)}
	b.Size = size
	b.DropMarks(inFlight)
	b.stopErr = stopRequest(b.Control, s.Epoch())
	if b.stopErr != nil {
		return b, nil
	}
	if err := s.fillIfSafe(ctx, b, needsCheck); err != nil {
		return nil, err
	}

	hasMoreMarks := len(page.Marks) == maxMarks
	switch {
	case b.taken.Items >= size:
		b.isFull = true
	case b.Truncated:
		// A batch that is less than half full was cut short by large values, not by its size.
		b.isFull = 2*len(b.Rows) >= min(size, source.MaxItems)
	default:
		b.isFull = hasMoreMarks
	}
	// NextPage skips the in-flight marks by their number, not by name. If the order of the dirty set has changed in the
	// meantime, it may have skipped other marks instead.
	mayHaveMissedMarks := len(inFlight) > 0
	b.hasNext = hasMoreMarks || mayHaveMissedMarks || b.Truncated || b.taken.HasWork
	return b, nil
}

// stopRequest returns an error if an operator has asked this epoch's worker to step down, started a load or paused
// the job. Otherwise it returns nil.
func stopRequest(c ledger.Control, epoch int64) error {
	stepDownEpoch, requested := c.StepDown()
	switch {
	case requested && stepDownEpoch == epoch:
		return ErrSteppedDown
	case c.LoadEpoch() > epoch:
		return ErrLoadClaimed
	case c.IsPaused():
		return guard.ErrPaused
	}
	return nil
}

// fillIfSafe fills b with rows. It sets b.stopErr if the job is halted, and b.needsCheck if a check must run first.
func (s *Session) fillIfSafe(ctx context.Context, b *pendingBatch, needsCheck checkPolicy) error {
	// Values are valid only if Redis had the job's data both before they were read (here) and after (verifyValues).
	control, err := s.guard.DetectLoss(ctx, b.Control, nil)
	if err != nil {
		return s.stopIfHalted(ctx, b, control, err)
	}
	if needsCheck(control) {
		b.Control = control
		b.needsCheck = true
		return nil
	}

	if err := s.readDirtyKeys(ctx, b, control); err != nil {
		return s.stopIfHalted(ctx, b, control, err)
	}
	if b.needsCheck || s.consumer == nil {
		return nil
	}

	b.Control = control // DetectLoss may have accepted a loss (AcceptEmpty), which affects the IDs of staged batches
	if err := s.consumer.Fill(ctx, b.Batch, &b.taken); err != nil {
		return s.stopIfHalted(ctx, b, control, err)
	}
	return nil
}

// stopIfHalted stores err in b.stopErr if it means that the job is halted or paused. It returns any other error.
func (s *Session) stopIfHalted(ctx context.Context, b *pendingBatch, control ledger.Control, err error) error {
	if !errors.Is(err, guard.ErrPaused) {
		return err
	}
	b.stopErr = err
	if s.consumer != nil && control.IsRolledBack() {
		_ = s.consumer.LookForMismatches(ctx, control) // only the status needs this, and the next pass retries
	}
	return nil
}

// readDirtyKeys reads the values of b's marks and converts them to rows. Without marks, it only probes for data loss.
func (s *Session) readDirtyKeys(ctx context.Context, b *pendingBatch, control ledger.Control) error {
	if len(b.Marks) == 0 {
		return s.guard.ProbeCanaries(ctx, control)
	}
	if err := batch.Fill(ctx, s.job, b.Batch); err != nil {
		return err
	}
	return s.verifyValues(ctx, b)
}

// verifyValues confirms that Redis lost no data while b was read, and sets b.position. If Redis turns out to be behind
// the position that the session last saw, it sets b.needsCheck.
func (s *Session) verifyValues(ctx context.Context, b *pendingBatch) error {
	if len(b.Rows) == 0 && len(b.Contents) == 0 {
		_, err := s.guard.CheckIntact(ctx, b.Keys())
		return err
	}
	slots := s.job.Redis.RemoteSlots(b.Keys())
	position, control, err := s.tracker.Advance(ctx, b.Control, slots)
	if errors.Is(err, ledger.ErrBehind) {
		return s.handleRedisBehind(ctx, b, slots)
	}
	if err != nil {
		return err
	}
	b.position = position
	_, err = s.guard.DetectLoss(ctx, control, slots)
	return err
}

// handleRedisBehind halts the job if Redis is behind because it was emptied. Otherwise, it asks for a check.
func (s *Session) handleRedisBehind(ctx context.Context, b *pendingBatch, slots []uint16) error {
	control, err := s.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	control, err = s.guard.DetectLoss(ctx, control, slots)
	if err != nil {
		return err
	}
	b.Control = control
	b.needsCheck = true
	return nil
}
