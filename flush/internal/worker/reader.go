package worker

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/recheck"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
)

// A reader reads batches from Redis, and acknowledges them once they are written. It is not safe for concurrent use.
//
// During a write, the pipeline's background goroutine owns the reader. At all other times, the session's goroutine
// does. The reader must therefore never refer to the writer or the session.
type reader struct {
	// The writer uses these at the same time.
	job      *job.Job
	epoch    func() int64     // a function, because a custom flush.Term supplies it
	tracker  *guard.Tracker   // has separate state for each of the two goroutines
	rechecks *recheck.Tracker // nil unless the scans run in the background, because a partial round relies on a later scan

	// The session also uses these, but never during a write.
	guard    *guard.Guard
	reviewer *configguard.Reviewer
	consumer *take.Consumer // nil if the job has no entries to consume

	pager      *batch.Pager   // tracks the progress within Redis keys that are read in pages
	goneKeys   *rows.GoneKeys // the missing Redis keys whose items the pager has yet to forget; scans add to it
	hasHandoff bool           // Redis may have a handoff with streams; see reader_handoff.go

	lastCheck    checkRecord
	seenRequests string // fingerprint of the operator requests at the first read of the pass, or requestsNotRead
}

func newReader(cfg Config, control ledger.Control, tracker *guard.Tracker, consumer *take.Consumer, goneKeys *rows.GoneKeys) *reader {
	return &reader{
		job:      cfg.Job,
		epoch:    cfg.Sink.Epoch,
		tracker:  tracker,
		guard:    cfg.Guard,
		reviewer: cfg.Reviewer,
		consumer: consumer,
		pager:    batch.NewPager(control),
		goneKeys: goneKeys,
	}
}

// useRechecks allows partial rounds. Call it before the first pass.
func (rd *reader) useRechecks(rechecks *recheck.Tracker) { rd.rechecks = rechecks }

func (rd *reader) beginPass() {
	rd.seenRequests = requestsNotRead // each pass reads the operator requests anew
}

// endPass abandons any unacknowledged batches. err is the result of the pass.
func (rd *reader) endPass(err error) {
	if isFailure(err) {
		rd.lastCheck.failedSince = true // the next pass starts with a check
	}
	if err != nil {
		rd.rechecks.ForgetAll() // a commit may be in doubt, or the job may have halted
	}
	if rd.consumer != nil {
		rd.consumer.EndPass(isFailure(err))
	}
}

// operatorRequests returns the fingerprint of the operator requests that the last pass started with.
func (rd *reader) operatorRequests() string { return rd.seenRequests }

// readAhead reads a batch while the keys in inFlight are being written. If a check is due, it returns an empty batch.
func (rd *reader) readAhead(ctx context.Context, inFlight []string, size int) (*pendingBatch, error) {
	b, err := rd.readBatch(ctx, inFlight, size, rd.isCheckDue)
	if err != nil {
		return nil, err
	}
	if b.needsCheck {
		return rd.emptyBatch(), nil
	}
	return b, nil
}

// emptyBatch returns a batch that makes the pipeline finish the batches in flight, and continue with readAlone.
func (rd *reader) emptyBatch() *pendingBatch {
	return &pendingBatch{Batch: batch.New(ledger.Page{}, rd.pager)}
}

// readBatch reads marks and then their values, skipping the keys in inFlight. If a value changes between the two
// reads, no change is lost, because its key is marked again.
func (rd *reader) readBatch(
	ctx context.Context, inFlight []string, size int, policy checkPolicy,
) (*pendingBatch, error) {
	if rd.consumer != nil {
		// A task lists Redis keys to consume. Accept tasks before NextPage reads the control hash, so that an operator's
		// request, such as a pause, applies to every task that was submitted after it.
		rd.consumer.AcceptTasks()
	}

	maxMarks := min(size, MaxBatch)
	page, err := rd.job.Ledger.NextPage(ctx, len(inFlight), maxMarks)
	if err != nil {
		return nil, err
	}
	rd.trackOperatorRequests(page.Control)
	rd.pager.ForgetGoneKeys(rd.goneKeys, inFlight) // after NextPage, which may have the mark of a key that has returned
	if len(inFlight) == 0 {
		rd.pager.RewindStreams(page.Control.LastRollback(), rd.tracker.ReplicationID())
	}

	b := &pendingBatch{Batch: batch.New(page, rd.pager)}
	b.Size = size
	b.Rechecks = rd.rechecks
	b.DropMarks(inFlight)
	b.stopErr = stopRequest(b.Control, rd.epoch())
	if b.stopErr != nil {
		return b, nil
	}

	// This reads the values. It sets b.stopErr if the job is halted, or b.needsCheck if a check must run first.
	if err := rd.fillIfSafe(ctx, b, policy); err != nil {
		return nil, err
	}

	b.hasMoreMarks = len(page.Marks) == maxMarks
	b.isFull = b.reachedSize(size)
	// With 100 keys in flight, NextPage skips the first 100 marks. If the dirty set was reordered in the meantime,
	// some of those belong to other keys.
	mayHaveMissedMarks := len(inFlight) > 0
	b.hasNext = b.hasMoreMarks || mayHaveMissedMarks || b.Truncated || b.taken.HasWork
	return b, nil
}

// trackOperatorRequests remembers which requests the pass started with, and resets the pager if one calls for it.
func (rd *reader) trackOperatorRequests(control ledger.Control) {
	// Only the first batch of a pass sets seenRequests. A request that arrives later starts the next pass.
	if rd.seenRequests == requestsNotRead {
		rd.seenRequests = control.OperatorRequests()
	}
	rd.rechecks.ObserveRequests(control.RecheckRequests())
	if rd.pager.IsOutdated(control) {
		// An operator has asked for a rewrite, so forget which items of large keys are already written.
		rd.pager = batch.NewPager(control)
	}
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
