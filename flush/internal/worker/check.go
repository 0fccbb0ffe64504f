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

// checkFirst compares the new term with all that Redis and the database remember. It reviews the mappings at least once,
// and again if their record or their pauses have changed meanwhile.
func (s *Session) checkFirst(ctx context.Context) error {
	records := s.job.Ledger
	c, err := records.ReadControl(ctx)
	if err == nil {
		err = s.tracker.Compare(ctx, c, true)
	}
	for checks := 0; err == nil; checks++ {
		c, err = records.ReadControl(ctx)
		switch {
		case err != nil: // ends the loop
		case checks > 0 && !s.reviewer.IsDue(c):
			s.checkedAt, s.lastControl = time.Now(), c
			return s.tracker.RecordSetup(ctx, c)
		case checks == maxChecks:
			err = errCheckIsDue
		default:
			_, err = s.reviewer.Review(ctx, c)
		}
	}
	return err
}

// isCheckDue reports whether check has to come before the next batch. c is a new state of the hash control.
func (s *Session) isCheckDue(c ledger.Control) bool {
	return s.mustCheckBeforeWrite(c) || time.Since(s.checkedAt) >= job.CheckInterval || c.ScanRequest() > s.checkRequest || s.tracker.IsChallenged(c)
}

// mustCheckBeforeWrite reports whether no batch may be written without a check.
func (s *Session) mustCheckBeforeWrite(c ledger.Control) bool {
	return s.checkedAt.IsZero() || s.tracker.IsDue(c) || s.reviewer.IsDue(c)
}

// check compares Redis with the database, and the mappings with the meanings of their keys. No batch may be on its way.
// The meanings are the job's record of what earlier mappings made of the keys. A routine check, which mustCheckBeforeWrite
// does not demand, ignores a database that does not answer: the next write reports that.
func (s *Session) check(ctx context.Context, c ledger.Control) error {
	isNeeded, timeout := s.mustCheckBeforeWrite(c), job.CheckInterval
	if isNeeded {
		timeout = job.WriteTimeout
	}
	limited, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	if store := s.guard.Database.Store; store != nil && !isNeeded {
		// This fails if, for example, the file of the database was replaced. The next request then reaches another database.
		isNeeded = store.CheckConnections() != nil
	}
	rollbacks := s.tracker.Rollbacks()
	err := s.tracker.Compare(limited, c, false)
	if s.consumer != nil && (s.tracker.Rollbacks() > rollbacks || c.Locations().FailedOverAt != 0) { // the database may lack taken entries too
		s.consumer.SynchronizeSoon()
	}
	if dropped := s.guard.FindDroppedTables(limited); dropped != nil {
		return dropped
	}
	if err != nil && (isNeeded || errors.Is(err, sqlfence.ErrFenced)) {
		return err
	}
	if err := s.noticeRemadeTables(limited, c); err != nil {
		return err
	}
	hasResumed, err := s.reviewer.Review(ctx, c)
	if err != nil {
		return err
	}
	s.checkedAt, s.checkRequest, s.passIsDue = time.Now(), max(s.checkRequest, c.ScanRequest()), s.passIsDue || hasResumed
	return nil
}

// noticeRemadeTables looks for tables that were made anew after the job had dealt with a restore. A dump of MariaDB may restore
// Lockkeeper's own tables long before them. The job then writes all keys once more, or reports the loss of taken entries.
func (s *Session) noticeRemadeTables(ctx context.Context, c ledger.Control) error {
	rewrittenAt, acceptedAt := c.RestoreTimes()
	if s.sink.SQL == nil || c.IsRewriteDue() || (rewrittenAt.IsZero() && acceptedAt.IsZero()) {
		return nil
	}
	routes := s.job.Routes.Filter(func(r *route.Route) bool { return !r.IsCustom() })
	ages, _ := s.sink.SQL.Tables.ReadAges(ctx, s.sink.SQL.DB, lists.Map(routes, func(r *route.Route) string { return r.Table.Name })) // the next check asks again
	for _, r := range routes {
		age, isKnown := ages[r.Table.Name]
		madeAt := c.ReadAt().Add(-time.Duration(age) * time.Second) // give or take a second
		switch {
		case !isKnown: // the database does not tell the table's age
		case !r.Take && !rewrittenAt.IsZero() && madeAt.Add(time.Second).After(rewrittenAt):
			return s.guard.RequestRewrite(ctx)
		case r.Take && !acceptedAt.IsZero() && madeAt.Add(-time.Second).After(acceptedAt):
			return s.job.Ledger.RecordLostEntries(ctx, flushstate.Gap{}, "the table "+r.Table.Name+" was altered or made anew after the job had accepted a loss; "+
				"if a dump has replaced it, the taken entries that were written meanwhile are lost too")
		}
	}
	return nil
}

// maxChecks is how often a check is repeated because others change the hash control meanwhile.
const maxChecks = 10

// errCheckIsDue means that nothing was read, because Session.check has to come first.
var errCheckIsDue = errors.New("flush: the state of the job on Redis keeps changing")

// publishAnsweredRequest tells Engine.AwaitScans, which asks for a check and waits for it, the last request that is answered.
// A job that has stopped makes no checks, so there all requests count. If the check has found that all keys have to be
// written again, the answer waits until they are.
func (s *Session) publishAnsweredRequest(b *pendingBatch) {
	answered := s.checkRequest
	if b.stop != nil {
		answered = b.Control.ScanRequest()
	}
	mustRewriteFirst := b.stop == nil && b.Control.IsRewriteDue()
	if answered > s.reportedCheck && !mustRewriteFirst {
		s.reportedCheck = answered
		s.reporter.RecordCheckRequest(answered)
	}
}
