package flush

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An orphan is an entry that refers to a missing row, in a mapping with NoRowDrop that makes rows. It waits for that row
// during up to batch.MaxAttempts attempts, as a backlog and not as a parked entry. Then it is dropped.

// settleOrphans deals with the orphans among rows that a foreign key has refused. It returns the rows that a transaction
// still has to write, park or drop.
func (s *Session) settleOrphans(ctx context.Context, b *pendingBatch, list []batch.Row) (others []batch.Row, hasOrphans bool, err error) {
	if s.engine.sink.tables == nil {
		return nil, false, nil
	}
	limited, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	lacking := s.engine.sink.tables.FindRefusedOrphans(limited, list)
	mayCome := make(map[[2]string]bool) // by the names of the mapping and of the parent's table
	for i := range lacking {
		row, stays := list[i], true
		if parent := cmp.Or(lacking[i]...); parent != "" {
			hasOrphans = true
			pair := [2]string{row.Route.Name, parent}
			if _, isKnown := mayCome[pair]; !isKnown {
				mayCome[pair] = s.isBehindWith(b, parent, row.Route)
			}
			if s.countAttempt(b, &row, mayCome[pair]) {
				stays = s.postponeOrphan(b, &row, mayCome[pair])
			} else if stays, err = s.dropOrphan(ctx, b, &row, lacking[i]); err != nil {
				return nil, true, err
			}
		}
		if stays {
			others = append(others, row)
		}
	}
	return others, hasOrphans, nil
}

// isBehindWith reports whether another mapping than child makes rows in a table, and has changes that it has not written yet.
func (s *Session) isBehindWith(b *pendingBatch, table string, child *route.Route) bool {
	return slices.ContainsFunc(s.engine.job.Routes, func(r *route.Route) bool {
		isOfTable := table == dialect.SomeTable || r.IsCustom() || strings.EqualFold(r.Table.Name[strings.Index(r.Table.Name, ".")+1:], table[strings.Index(table, ".")+1:])
		hasBacklog := len(b.Marks) >= min(b.Size, MaxBatch) && slices.ContainsFunc(b.Rows, func(row batch.Row) bool { return row.Route == r })
		return r != child && isOfTable && r.Table.Write != dialect.Update &&
			(hasBacklog || s.breaker.paused[r.Name] || s.waiting.MayMakeRows(r, time.Now()) || s.engine.self.BacklogOf(r.Name).Entries > 0)
	})
}

// countAttempt reports whether an orphan gets another attempt. None counts while the job itself may still write the parent.
func (s *Session) countAttempt(b *pendingBatch, row *batch.Row, mayCome bool) (triesAgain bool) {
	switch t := row.Taken; {
	case mayCome:
		return true
	case t == nil:
		return s.waiting.NoteRefused(row, time.Now())
	default:
		return t.Retry == nil || !t.Retry.IsBusy || !t.Retry.IsLastAttempt(b.Control.ReadAt())
	}
}

// postponeOrphan leaves an orphan to a later batch. It reports whether a transaction has to park it for that.
func (s *Session) postponeOrphan(b *pendingBatch, row *batch.Row, mayCome bool) (isParked bool) {
	t := row.Taken
	if t == nil {
		b.DeferRow(row, false)
		return false
	}
	t.Sum = nil
	s.waiting.NoteOrphan(row)
	if t.Retry == nil || !t.Retry.IsBusy {
		row.AwaitParent()
		return true
	}
	again := *t.Retry // the database has it as an entry that waits already
	again.HoldsUp = false
	if !mayCome || again.Attempts == 0 {
		again.Attempts++
	}
	s.planRetry(b, row, &again)
	return false
}

// dropOrphan drops the rows of an entry that lack their parents. A mapping that has never written a row drops only a few
// entries, and parks the others, because one of its fields is probably wrong. dropOrphan reports whether a transaction has to do that.
func (s *Session) dropOrphan(ctx context.Context, b *pendingBatch, row *batch.Row, lacking []string) (stays bool, err error) {
	r := row.Route
	if r.HasFoundRow.Load() || b.Control.HasFoundRow(r.Name, r.Hash) || s.dropped[r] < fewParked {
		s.dropped[r]++
		row.DropOrphans(lacking)
		return true, nil
	}
	bad := &rows.BadValue{Reason: fmt.Sprintf("it refers to a missing row, and the mapping has never written a row into the table %s, "+
		"so it drops nothing: correct the fields of its foreign keys and retry", r.Table.Name)}
	if row.Taken != nil {
		row.Refuse(bad)
		return true, nil
	}
	p := row.Parking(bad)
	b.Parks = append(b.Parks, p)
	return false, s.breaker.countParked(ctx, &p)
}

// hasOrphans reports whether taken entries wait for their next attempts.
func (s *Session) hasOrphans() bool { return s.consumer != nil && s.consumer.HasOrphans() }
