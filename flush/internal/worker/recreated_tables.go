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

// handleRecreatedTables looks for tables that were recreated after the job had already handled a restore. This happens
// when a MariaDB dump restores Lockkeeper's own tables long before the application's. The job then rewrites all keys
// again, or reports that consumed entries were lost.
func (s *Session) handleRecreatedTables(ctx context.Context, c ledger.Control) error {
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
