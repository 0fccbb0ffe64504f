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

// handleRecreatedTables looks for tables that were recreated after the job had already handled a restore. This
// happens when a MariaDB dump restores Lockkeeper's own tables long before the application's. The job then
// rewrites all keys again, or reports that consumed entries were lost.
func (s *Session) handleRecreatedTables(ctx context.Context, control ledger.Control) error {
	db := s.sink.SQL
	if db == nil || control.IsRewriteDue() {
		return nil
	}
	// The job recovers from a restore by rewriting the keys that it copies, and accepting the loss of consumed
	// entries.
	rewrittenAt, acceptedAt := control.RestoreTimes()
	if rewrittenAt.IsZero() && acceptedAt.IsZero() {
		return nil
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
