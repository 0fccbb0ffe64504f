package worker

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// maxChecks limits how often a check is repeated because other processes keep changing the control hash.
const maxChecks = 10

// errUnstableControl means that another check was still needed after maxChecks.
var errUnstableControl = errors.New("flush: the job's state in Redis kept changing during the consistency check")

// initialCheck runs the first check of a session, right after the worker has claimed the job. It compares Redis with
// the database, and reviews the mappings for unsafe config changes. It repeats the review if the stored record of the
// mappings or their pauses changed in the meantime.
func (s *Session) initialCheck(ctx context.Context) error {
	c, err := s.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}
	const isFirst = true
	if err := s.tracker.Compare(ctx, c, isFirst); err != nil {
		return err
	}
	c, err = s.job.Ledger.ReadControl(ctx)
	if err != nil {
		return err
	}

	for range maxChecks {
		if _, err := s.reviewer.Review(ctx, c); err != nil {
			return err
		}
		c, err = s.job.Ledger.ReadControl(ctx)
		if err != nil {
			return err
		}
		if !s.reviewer.IsDue(c) {
			s.checkedAt = time.Now()
			s.lastControl = c
			return s.tracker.RecordSetup(ctx, c)
		}
	}
	return errUnstableControl
}

// isCheckRequired reports whether it is unsafe to write a batch without a check.
func (s *Session) isCheckRequired(c ledger.Control) bool {
	hasFailedSinceCheck := s.checkedAt.IsZero()
	return hasFailedSinceCheck || s.tracker.IsDue(c) || s.reviewer.IsDue(c)
}

// isCheckDue reports whether a required or routine check should run before the next batch.
func (s *Session) isCheckDue(c ledger.Control) bool {
	return s.isCheckRequired(c) ||
		time.Since(s.checkedAt) >= job.CheckInterval ||
		c.ScanRequest() > s.checkRequest || // a drain has asked for a check
		s.tracker.IsChallenged(c) // a standby is waiting to verify that it reaches the same database
}

// check compares Redis with the database, and reviews the mappings for unsafe config changes. No batch may be in
// flight.
func (s *Session) check(ctx context.Context, c ledger.Control) error {
	if err := s.checkDatabase(ctx, c); err != nil {
		return err
	}
	resumed, err := s.reviewer.Review(ctx, c)
	if err != nil {
		return err
	}
	s.checkedAt = time.Now()
	s.checkRequest = max(s.checkRequest, c.ScanRequest())
	if resumed {
		s.passIsDue = true
	}
	return nil
}

// checkDatabase detects restores, and dropped or recreated tables. A routine check tolerates an unresponsive database,
// because the next write reports that.
func (s *Session) checkDatabase(ctx context.Context, c ledger.Control) error {
	required := s.isCheckRequired(c)
	timeout := job.CheckInterval
	if required {
		timeout = job.WriteTimeout
	}
	ctx, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	mustSucceed := required || s.mayReachOtherDatabase()

	rollbacksBefore := s.tracker.Rollbacks()
	const isFirst = false
	compareErr := s.tracker.Compare(ctx, c, isFirst)

	// Even a failed comparison may have found a rollback, and dropped tables would explain its failure.
	mayHaveLostEntries := s.tracker.Rollbacks() > rollbacksBefore || c.Locations().FailedOverAt != 0
	if s.consumer != nil && mayHaveLostEntries {
		s.consumer.SynchronizeSoon()
	}
	if dropped := s.guard.FindDroppedTables(ctx); dropped != nil {
		return dropped
	}
	if compareErr != nil {
		if mustSucceed || errors.Is(compareErr, sqlfence.ErrFenced) {
			return compareErr
		}
	}
	return s.detectRecreatedTables(ctx, c)
}

// mayReachOtherDatabase reports whether the next request may reach a different database, for example because the
// SQLite file was replaced.
func (s *Session) mayReachOtherDatabase() bool {
	store := s.guard.Database.Store
	if store == nil {
		return false
	}
	return store.CheckConnections() != nil
}

// tableAgePrecision is the precision with which the database reports the age of a table.
const tableAgePrecision = time.Second

// detectRecreatedTables looks for tables that were recreated after the job had already handled a restore. This happens
// when a MariaDB dump restores Lockkeeper's own tables long before the application's. The job then rewrites all keys
// again, or reports that consumed entries were lost.
func (s *Session) detectRecreatedTables(ctx context.Context, c ledger.Control) error {
	db := s.sink.SQL
	if db == nil || c.IsRewriteDue() {
		return nil
	}
	rewrittenAt, acceptedAt := c.RestoreTimes()
	if rewrittenAt.IsZero() && acceptedAt.IsZero() {
		return nil
	}

	routes := s.job.Routes.Filter(func(r *route.Route) bool { return !r.IsCustom() })
	tables := lists.Map(routes, func(r *route.Route) string { return r.Table.Name })
	ages, _ := db.Tables.ReadAges(ctx, db.DB, tables) // the next check retries
	for _, r := range routes {
		seconds, known := ages[r.Table.Name]
		if !known {
			continue
		}
		createdAt := c.ReadAt().Add(-time.Duration(seconds) * time.Second)

		possiblyAfterRewrite := !rewrittenAt.IsZero() && createdAt.Add(tableAgePrecision).After(rewrittenAt)
		if !r.Take && possiblyAfterRewrite {
			return s.guard.RequestRewrite(ctx)
		}
		certainlyAfterAccept := !acceptedAt.IsZero() && createdAt.Add(-tableAgePrecision).After(acceptedAt)
		if r.Take && certainlyAfterAccept {
			reason := "the table " + r.Table.Name + " was altered or made anew after the job had accepted a loss; " +
				"if a dump has replaced it, the taken entries that were written meanwhile are lost too"
			return s.job.Ledger.RecordLostEntries(ctx, flushstate.Gap{}, reason)
		}
	}
	return nil
}

// publishAnsweredRequest publishes the latest scan request after which a check has run. flush.Engine.AwaitScans waits
// until its own request is published.
func (s *Session) publishAnsweredRequest(b *pendingBatch) {
	answered := s.checkRequest
	switch {
	case b.stopErr != nil:
		answered = b.Control.ScanRequest() // a stopped job runs no checks, so every request counts as answered
	case b.Control.IsRewriteDue():
		return // the requester also has to wait until all keys are rewritten
	}
	if answered > s.publishedRequest {
		s.publishedRequest = answered
		s.reporter.RecordCheckRequest(answered)
	}
}
