package sink

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// RowKeyOf returns the unique key by which a mapping's sql names the row that it updates, or nil.
func (s *SQL) RowKeyOf(ctx context.Context, r *route.Route) *dialect.RowKey {
	statements, err := s.statementsOf(r)
	if err != nil {
		return nil // the write reports it
	}
	return statements.RowKey(ctx, s.DB)
}

// withholdMissing looks up the rows of a keyed update, and removes the changes that wait or are parked because they have
// none. A change that counts as dropped stays, because its other statements may have work to do.
func (t *transaction) withholdMissing(ctx context.Context, write *routeWrite, statements *dialect.Statements) error {
	if len(write.sources) == 0 || write.sources[0].RowKey == nil {
		return nil
	}
	outcomes, err := statements.FindMissing(ctx, t.tx, write.sources[0].RowKey, write.Rows)
	if err != nil {
		return err
	}
	if err := write.setResults(outcomes); err != nil {
		return err
	}

	kept := 0
	for i, change := range write.sources {
		runs := change.TableResult == batch.Written || change.TableResult == batch.Dropped
		switch {
		case (runs || change.WaitsWithList()) && t.withheld.holdsUp(change):
			// Only the first entry of a list waits for its row. The others then share that wait, instead of adding theirs.
			t.withheld.postpone(change)
		case change.Outcome() == batch.Waiting:
			t.withheld.addEntry(change)
		case runs:
			write.Rows[kept], write.sources[kept] = write.Rows[i], change
			kept++
		}
	}
	write.Rows, write.sources = write.Rows[:kept], write.sources[:kept]
	return nil
}

// withheldRows holds the shared rows (batch.Change.SharedRows) of the entries that a transaction has left waiting. The
// wait list only learns of them after the commit, so the transaction itself must keep later entries behind them.
type withheldRows map[string]bool

// add records the entries of a mapping that its write has left waiting.
func (w withheldRows) add(r *route.Route, changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.Route == r && change.Outcome() == batch.Waiting {
			w.addEntry(change)
		}
	}
}

func (w withheldRows) addEntry(change *batch.Change) {
	for _, name := range change.SharedRows() {
		w[name] = true
	}
}

// holdsUp reports whether a change would overtake a withheld entry.
func (w withheldRows) holdsUp(change *batch.Change) bool {
	return len(w) > 0 && slices.ContainsFunc(change.SharedRows(), func(name string) bool { return w[name] })
}

// postpone stores an entry as waiting behind a withheld one.
func (w withheldRows) postpone(change *batch.Change) {
	change.ClearResult()
	change.AwaitRow()
	change.Taken.WaitsAlone = true
	w.addEntry(change)
}

// postponeFollowers postpones the entries of a mapping that would overtake a withheld one.
func (w withheldRows) postponeFollowers(r *route.Route, changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.Route == r && change.IsForTable() && w.holdsUp(change) {
			w.postpone(change)
		}
	}
}
