package sink

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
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

// removeMissing looks up the rows of a keyed update, and removes the changes that wait or are parked because they have
// none. A change that counts as dropped stays, because its other statements may have work to do.
func (t *transaction) removeMissing(ctx context.Context, write *routeWrite, statements *dialect.Statements) error {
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
		action := change.Fate().Action
		runs := action != batch.Wait && action != batch.Park
		switch {
		case (runs || change.WaitsWithList()) && t.waiting.hasRowOf(change):
			// Only the first entry of a list waits for its row. The others then share that wait, instead of adding theirs.
			t.waiting.addBehind(change)
		case action == batch.Wait:
			t.waiting.add(change)
		case runs:
			write.Rows[kept], write.sources[kept] = write.Rows[i], change
			kept++
		}
	}
	write.Rows, write.sources = write.Rows[:kept], write.sources[:kept]
	return nil
}

// waitingRows holds the shared rows (batch.Change.SharedRows) of the entries that a transaction has left waiting. The
// wait list only learns of them after the commit, so the transaction itself must keep later entries behind them.
type waitingRows map[string]bool

func (w waitingRows) add(change *batch.Change) {
	for _, name := range change.SharedRows() {
		w[name] = true
	}
}

// hasRowOf reports whether a change would overtake a waiting entry.
func (w waitingRows) hasRowOf(change *batch.Change) bool {
	return len(w) > 0 && slices.ContainsFunc(change.SharedRows(), func(name string) bool { return w[name] })
}

// addBehind makes such a change wait too.
func (w waitingRows) addBehind(change *batch.Change) {
	retry.Apply(change, retry.WouldOvertake, retry.Facts{})
	w.add(change)
}

// beforeWrite makes the entries of a mapping wait if they would overtake a waiting one.
func (w waitingRows) beforeWrite(r *route.Route, changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.Route == r && change.IsForTable() && w.hasRowOf(change) {
			w.addBehind(change)
		}
	}
}

// afterWrite adds the entries of a mapping that its write has left waiting.
func (w waitingRows) afterWrite(r *route.Route, changes []batch.Change) {
	for i := range changes {
		if change := &changes[i]; change.Route == r && change.Fate().Action == batch.Wait {
			w.add(change)
		}
	}
}
