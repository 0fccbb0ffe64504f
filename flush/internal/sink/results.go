package sink

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// setResults decides the fate of each change. The database reports one outcome for each of w.Rows, so a change with
// several rows has several consecutive outcomes.
func (w *routeWrite) setResults(outcomes []dialect.Outcome) error {
	facts := retry.Facts{HasFoundRow: w.route.HasFoundRow.Load() || slices.ContainsFunc(outcomes, foundRow)}
	for start := 0; start < len(outcomes); {
		change := w.sources[start]
		end := start + rowCount(change)
		if err := setResult(change, outcomes[start:end], facts); err != nil {
			return err
		}
		start = end
	}
	return nil
}

func foundRow(outcome dialect.Outcome) bool { return outcome != dialect.NoRow }

// rowCount returns how many rows a change has: those in its Set, or else the one in its Cells.
func rowCount(change *batch.Change) int { return max(1, len(change.Set)) }

// errLacksRow marks an entry of which only some elements have a row to update.
var errLacksRow = errors.New("the table has no row")

// LacksRow reports whether a transaction failed because only some elements of an entry have a row to update.
func LacksRow(err error) bool { return errors.Is(err, errLacksRow) }

// eventOf has the event for a change whose rows all have the same outcome.
var eventOf = [...]retry.Event{
	dialect.Written:   retry.RowWritten,
	dialect.Unchanged: retry.RowUnchanged,
	dialect.NoRow:     retry.RowMissing,
	dialect.Busy:      retry.RowLocked,
}

// setResult decides a change's fate from the outcomes of its rows. A change waits or is parked as a whole, so it must not
// be committed in part. If only some of its rows were written, the error rolls those back.
func setResult(change *batch.Change, outcomes []dialect.Outcome, facts retry.Facts) error {
	if allEqual := slices.Min(outcomes) == slices.Max(outcomes); allEqual {
		retry.Apply(change, eventOf[outcomes[0]], facts)
		return nil
	}
	if slices.Contains(outcomes, dialect.Busy) {
		return dialect.ErrBusy
	}
	firstMissing := slices.Index(outcomes, dialect.NoRow)
	if firstMissing < 0 { // some rows were written, and the rest were unchanged
		retry.Apply(change, retry.RowWritten, facts)
		return nil
	}

	switch retry.Decide(change, retry.SomeRowsMissing, facts).Action {
	case batch.Write:
		return nil
	case batch.Wait:
		return dialect.ErrBusy
	default:
		primaryKey := change.Route.Mapper.DescribeKey(change.Set[firstMissing])
		return fmt.Errorf("%w with %s: check the mapping's table and key; if they are correct, "+
			"insert the row and retry, or set "+flushstate.DropSetting+" to discard such values", errLacksRow, primaryKey)
	}
}
