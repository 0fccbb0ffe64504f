package worker

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
)

// An orphan is an entry whose new row refers to a missing parent row. It waits for that row as a backlog, for up to
// batch.MaxAttempts attempts. Then it is parked, or dropped if its mapping has NoRowDrop. See also waitsBeforeParking.

// reasonParkedParent begins the reason of an orphan that is parked through no fault of its mapping.
const reasonParkedParent = "it refers to a missing row, and a parked key or entry of "

// settleOrphans deals with the orphans among rows that a foreign key has refused. It returns the rows that a transaction
// still has to write, park or drop.
func (s *Session) settleOrphans(ctx context.Context, b *pendingBatch, list []batch.Row, refusal error) (others []batch.Row, hasOrphans bool, err error) {
	if s.sink.SQL == nil {
		return nil, false, nil
	}
	ctx, cancel := context.WithTimeout(ctx, job.WriteTimeout)
	defer cancel()
	lacking := s.sink.SQL.FindRefusedOrphans(ctx, list, refusal)
	searches := make(map[[2]string]*parentSearch) // by the names of the mapping and of the parent's table
	for i := range lacking {
		row := list[i]
		table := cmp.Or(lacking[i]...)
		if table == "" {
			others = append(others, row)
			continue
		}
		hasOrphans = true
		var stays bool
		if row.Route.DropsOrphans {
			pair := [2]string{row.Route.Name, table}
			if searches[pair] == nil {
				searches[pair] = s.newParentSearch(ctx, b, row.Route, table)
			}
			stays, err = s.postponeOrDrop(ctx, b, &row, lacking[i], searches[pair])
		} else {
			stays, err = s.postponeOrPark(ctx, b, &row, table, refusal)
		}
		if err != nil {
			return nil, true, err
		}
		if stays {
			others = append(others, row)
		}
	}
	for _, search := range searches {
		err = errors.Join(err, search.markParents(ctx))
	}
	return others, hasOrphans, err
}

// postponeOrPark lets an orphan wait, or parks it. It reports whether a transaction has to do that. Parking can be undone,
// so it needs no parentSearch.
func (s *Session) postponeOrPark(ctx context.Context, b *pendingBatch, row *batch.Row, parent string, refusal error) (stays bool, err error) {
	if s.dependsOnBusyRow(row, dialect.BadReference, refusal) {
		return s.postponeRow(b, row), nil
	}
	if row.Taken != nil && waitsBeforeParking(row) { // refuseRow counts the attempts of a dirty key
		return s.postponeOrphan(b, row, false), nil
	}
	why := "its foreign key refers to a missing row"
	if parent != dialect.SomeTable {
		why += " of the table " + parent
	}
	return s.refuseRow(ctx, b, row, rowRefusal{class: dialect.BadReference, code: s.sink.Code(refusal), why: why})
}

// maxAncestors is how many levels of parent rows may arrive in the same batch as an entry. Each attempt writes one level.
const maxAncestors = 3

// waitsBeforeParking reports whether a consumed orphan gets another attempt as a backlog. It gets few, because a drain
// waits for them.
func waitsBeforeParking(row *batch.Row) bool {
	retry := row.Taken.Retry
	switch {
	case retry == nil: // its parent may be in the same batch, where no lookup finds it
		return true
	case retry.WaitsFor == "": // it is already parked, and stays visible to operators
		return false
	case row.Route.IgnoresOrder, // its attempts continue while it is parked
		!row.Route.NamesOneRow(): // all later entries wait behind it
		return !retry.AwaitsParent()
	}
	return retry.Attempts < maxAncestors
}

// postponeOrDrop lets an orphan wait, or drops it, or parks it if a drop is in doubt. It reports whether a transaction has
// to do that.
func (s *Session) postponeOrDrop(ctx context.Context, b *pendingBatch, row *batch.Row, lacking []string, search *parentSearch) (stays bool, err error) {
	search.addOrphan(ctx, row, lacking)
	if s.countAttempt(b, row, search.isBehind) {
		return s.postponeOrphan(b, row, search.isBehind), nil
	}
	makers, err := search.describeMakers()
	scannedBy := b.Control.ReadAt().Add(-batch.MaxAttempts*batch.WaitingDelay - min(makers.ScanDelay, maxScanWait))
	awaitsScan := makers.ScanDelay > 0 && row.Taken != nil && row.Taken.ID > scannedBy.UnixMicro()
	r := row.Route
	switch {
	case err != nil:
		return false, err
	case makers.AreBehind, awaitsScan:
		return s.postponeOrphan(b, row, true), nil
	case makers.ParkedBy != "":
		return s.parkOrphan(ctx, b, row, reasonParkedParent+makers.ParkedBy+" may make it, so nothing is dropped: deal with those, and retry")
	case !r.HasFoundRow.Load() && !b.Control.HasFoundRow(r.Name, r.Hash) && s.dropped[r] >= ParkAllowance:
		return s.parkOrphan(ctx, b, row, fmt.Sprintf("it refers to a missing row, and the mapping has never written a row into the table %s, so it drops nothing: correct the fields of its foreign keys and retry", r.Table.Name))
	}
	s.dropped[r]++
	row.DropOrphans(lacking)
	return true, nil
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

// parkOrphan parks an orphan whose drop is in doubt. It reports whether a transaction has to do that.
func (s *Session) parkOrphan(ctx context.Context, b *pendingBatch, row *batch.Row, reason string) (stays bool, err error) {
	bad := &rows.BadValue{Reason: reason}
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
