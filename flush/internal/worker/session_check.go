package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A check keeps the worker from writing after Redis or the database was restored, or after an unsafe config change.
// s.tracker detects restores by comparing the progress recorded in Redis with that in the database, and s.reviewer
// pauses the mappings whose config has changed unsafely.
//
// A check runs when a session begins, and later between batches:
//
//   - A required check follows a failed pass or a relevant change of the control hash, and must succeed.
//   - A routine check runs periodically or on request, and tolerates an unresponsive database.

// maxChecks limits how often a check is repeated because other processes keep changing the control hash.
const maxChecks = 10

// errUnstableControl means that another check was still needed after maxChecks.
var errUnstableControl = errors.New("flush: the job's state in Redis kept changing during the consistency check")

// initialCheck runs the first check of a session, right after the worker has claimed the job.
func (s *Session) initialCheck(ctx context.Context) error {
	control, err := s.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	compareCtx, cancelCompare := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancelCompare()
	if err := s.tracker.CompareAfterClaim(compareCtx, control); err != nil {
		return err
	}

	// A review may read whole tables, so it limits each of its queries instead.
	control, err = s.reviewUntilStable(ctx)
	if err != nil {
		return err
	}

	s.reader.recordCheck(checkRecord{endedAt: time.Now()})
	s.lastControl = control

	// The review may have changed the mappings that are recorded in Redis, so update their hash in the database.
	// A job with only take mappings needs that hash to decide whether it can continue if Redis is emptied.
	recordCtx, cancelRecord := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancelRecord()
	return s.tracker.RecordSetup(recordCtx, control)
}

// reviewUntilStable reviews the mappings for unsafe config changes, and returns the resulting control hash. It
// repeats the review if the stored record of the mappings or their pauses changed in the meantime.
func (s *Session) reviewUntilStable(ctx context.Context) (ledger.Control, error) {
	control, err := s.job.Ledger.ReadControl(ctx)
	if err != nil {
		return ledger.Control{}, err
	}
	for range maxChecks {
		if _, err := s.reviewer.Review(ctx, control); err != nil {
			return ledger.Control{}, err
		}
		control, err = s.job.Ledger.ReadControl(ctx)
		if err != nil {
			return ledger.Control{}, err
		}
		if !s.reviewer.IsDue(control) {
			return control, nil
		}
	}
	return ledger.Control{}, errUnstableControl
}

// readAlone reads a batch while no other batch is in flight. It first runs a check if one is due.
func (s *Session) readAlone(ctx context.Context) (*pendingBatch, error) {
	s.parents.Advance(ctx, s.passFailed)

	var noneInFlight []string
	policy := s.reader.isCheckDue
	for range maxChecks {
		b, err := s.reader.readBatch(ctx, noneInFlight, s.writer.batchSize(), policy)
		if err != nil {
			return nil, err
		}
		if b.needsCheck {
			if err := s.check(ctx, b.Control); err != nil {
				return nil, err
			}
			// Read again. The next routine check can wait until after this batch.
			policy = s.reader.isCheckRequired
			continue
		}

		if b.stopErr == nil {
			s.lastControl = b.Control
		}
		// Tell a command such as drain if the check that it asked for has run.
		s.publishAnsweredRequest(b)
		return b, nil
	}
	return nil, errUnstableControl // every read called for yet another check
}

// check compares Redis with the database, and reviews the mappings for unsafe config changes. No batch may be in
// flight.
func (s *Session) check(ctx context.Context, control ledger.Control) error {
	if err := s.checkDatabase(ctx, control); err != nil {
		return err
	}
	resumed, err := s.reviewer.Review(ctx, control)
	if err != nil {
		return err
	}

	s.reader.recordCheck(checkRecord{
		endedAt:         time.Now(),
		answeredRequest: max(s.reader.answeredRequest(), control.ScanRequest()),
	})
	if resumed { // the review has ended a mapping's pause, so its changes can be written now
		s.passIsDue = true
	}
	return nil
}

// checkDatabase detects restores, and dropped or recreated tables.
func (s *Session) checkDatabase(ctx context.Context, control ledger.Control) error {
	required := s.reader.isCheckRequired(control)
	timeout := job.CheckInterval
	if required {
		timeout = job.WriteTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()

	mayBeReplaced := s.mayReachOtherDatabase() // always called, because it reports each replacement only once
	mustSucceed := required || mayBeReplaced
	compareErr := s.compareWithDatabase(ctx, control)

	// Dropped tables would explain a failed comparison, so that error takes precedence.
	if err := s.guard.FindDroppedTables(ctx); err != nil {
		return err
	}
	if errors.Is(compareErr, sqlfence.ErrFenced) { // another worker has claimed the job
		return compareErr
	}
	if compareErr != nil && mustSucceed {
		return compareErr
	}

	// Any other compareErr is ignored. If the database is unresponsive, the next write reports that.
	return s.handleRecreatedTables(ctx, control)
}

// compareWithDatabase compares the progress that is recorded in Redis with that in the database.
func (s *Session) compareWithDatabase(ctx context.Context, control ledger.Control) error {
	rollbacksBefore := s.tracker.Rollbacks()
	err := s.tracker.Compare(ctx, control)

	// A database that was restored or has failed over may have lost consumed entries, so the consumer has to
	// repeat its own comparison. Compare may have detected a restore even if it then failed.
	wasRestored := s.tracker.Rollbacks() > rollbacksBefore
	hasFailedOver := control.Locations().FailedOverAt != 0 // the consumer clears this once it is in sync
	if s.consumer != nil && (wasRestored || hasFailedOver) {
		s.consumer.SynchronizeSoon()
	}
	return err
}

// mayReachOtherDatabase reports whether the next request may reach a different database, for example because the
// SQLite file was replaced.
func (s *Session) mayReachOtherDatabase() bool {
	store := s.guard.Database.Store

	// CheckConnections only calls a user-supplied hook, which returns an error if the database was replaced.
	return store != nil && store.CheckConnections() != nil
}

// publishAnsweredRequest tells a waiting command, such as a drain, that its check has run. The command asks for a scan
// and a check with a single numbered request. Publishing 7 means that the requests up to 7 need no further check.
func (s *Session) publishAnsweredRequest(b *pendingBatch) {
	answered := s.reader.answeredRequest()
	switch {
	case b.stopErr != nil:
		// A worker that must stop writing, as in a pause or halt, runs no checks, so every request counts as answered.
		answered = b.Control.ScanRequest()
	case b.Control.IsRewriteDue():
		return // the database has lost commits, so the requester must wait until all keys are marked as dirty again
	}
	if answered > s.publishedRequest {
		s.publishedRequest = answered
		s.reporter.RecordCheckRequest(answered)
	}
}
