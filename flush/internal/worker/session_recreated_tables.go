package worker

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// tableAgePrecision is the precision with which the database reports the age of a table.
const tableAgePrecision = time.Second

// handleRecreatedTables detects that the job recovered from a database restore before the restore had finished. For
// example, with a MariaDB dump:
//
//	10:00  The dump restores Lockkeeper's own tables.
//	10:01  The job notices, and rewrites all keys (rewrittenAt) or accepts the loss of consumed entries (acceptedAt).
//	10:30  The dump recreates the table players (createdAt), which erases what the job has written to it since.
//
// The job must then rewrite all keys again or, for a take mapping, report that more entries were lost.
func (s *Session) handleRecreatedTables(ctx context.Context, control ledger.Control) error {
	db := s.sink.SQL
	if db == nil || control.IsRewriteDue() {
		return nil
	}
	rewrittenAt, acceptedAt := control.RestoreTimes()
	if rewrittenAt.IsZero() && acceptedAt.IsZero() {
		return nil // no recent restore
	}

	// Only a mapping without custom SQL or a custom function has a known table.
	routes := s.job.Routes.Filter(func(r *route.Route) bool { return !r.IsCustom() })
	tables := lists.Map(routes, func(r *route.Route) string { return r.Table.Name })
	// If the ages can't be read, the next check tries again.
	ages, _ := db.Tables.ReadAges(ctx, db.DB, tables)

	for _, r := range routes {
		seconds, known := ages[r.Table.Name]
		if !known {
			continue
		}
		createdAt := control.ReadAt().Add(-time.Duration(seconds) * time.Second)

		if !r.Take && isPossiblyAfter(createdAt, rewrittenAt) {
			return s.guard.RequestRewrite(ctx)
		}
		if r.Take && isCertainlyAfter(createdAt, acceptedAt) {
			reason := "the table " + r.Table.Name + " was altered or made anew after the job had accepted a loss; " +
				"if a dump has replaced it, the taken entries that were written meanwhile are lost too"
			return s.job.Ledger.RecordLostEntries(ctx, flushstate.Gap{}, reason)
		}
	}
	return nil
}

// isPossiblyAfter reports whether a table may have been created after an event, given that createdAt is imprecise.
// It is false if the event never happened.
func isPossiblyAfter(createdAt, event time.Time) bool {
	latest := createdAt.Add(tableAgePrecision)
	return !event.IsZero() && latest.After(event)
}

// isCertainlyAfter is like isPossiblyAfter, but is false in case of doubt.
func isCertainlyAfter(createdAt, event time.Time) bool {
	earliest := createdAt.Add(-tableAgePrecision)
	return !event.IsZero() && earliest.After(event)
}
