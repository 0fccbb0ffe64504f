package sink

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// setResults sets the TableResult of each change. The database reports one outcome for each of w.Rows, so a change with
// several rows has several consecutive outcomes.
func (w *routeWrite) setResults(outcomes []dialect.Outcome) error {
	// "no_row: drop" takes effect only once the mapping has found a row. Otherwise, a mistake in its primary key would
	// discard all its values.
	hasFoundRow := w.route.HasFoundRow.Load() || slices.ContainsFunc(outcomes, foundRow)
	dropsInsteadOfParking := w.route.DropsWithoutRow && hasFoundRow

	for start := 0; start < len(outcomes); {
		change := w.sources[start]
		end := start + rowCount(change)
		outcome, err := joinOutcomes(change, outcomes[start:end])
		if err != nil {
			return err
		}

		// TableResult starts as batch.Written.
		switch outcome {
		case dialect.Unchanged:
			change.TableResult = batch.Unchanged
		case dialect.Busy:
			change.TableResult = batch.Waiting
		case dialect.NoRow:
			change.TableResult = resultWithoutRow(change, dropsInsteadOfParking)
		}
		start = end
	}
	return nil
}

// resultWithoutRow returns the TableResult of an update that found no row.
func resultWithoutRow(change *batch.Change, dropsInsteadOfParking bool) batch.Outcome {
	switch {
	case change.IfMissing == batch.Waiting: // an earlier insert is waiting for a lock
		return batch.Waiting
	case change.MissingRow == batch.RowMayArrive:
		return batch.AwaitsInsert
	case change.MissingRow == batch.RowMayBeParked:
		return batch.Parked
	case change.IfMissing == batch.Parked && dropsInsteadOfParking:
		return batch.Dropped
	default:
		return change.IfMissing
	}
}

func foundRow(outcome dialect.Outcome) bool { return outcome != dialect.NoRow }

// rowCount returns how many rows a change has: those in its Set, or else the one in its Cells.
func rowCount(change *batch.Change) int { return max(1, len(change.Set)) }

// errLacksRow marks an entry of which only some elements have a row to update.
var errLacksRow = errors.New("the table has no row")

// LacksRow reports whether a transaction failed because only some elements of an entry have a row to update.
func LacksRow(err error) bool { return errors.Is(err, errLacksRow) }

// joinOutcomes combines the outcomes of a change's rows. A change is parked or retried as a whole, so it must not be
// committed in part. If only some of its rows need parking or a retry, the error rolls back the others.
func joinOutcomes(change *batch.Change, outcomes []dialect.Outcome) (dialect.Outcome, error) {
	allEqual := slices.Min(outcomes) == slices.Max(outcomes)
	switch {
	case allEqual:
		return outcomes[0], nil
	case slices.Contains(outcomes, dialect.Busy):
		return 0, dialect.ErrBusy
	case slices.Contains(outcomes, dialect.NoRow):
		return joinPartlyMissing(change, outcomes)
	default: // some rows were written, and the rest were unchanged
		return dialect.Written, nil
	}
}

// joinPartlyMissing returns the outcome of an update that found only some of its rows.
func joinPartlyMissing(change *batch.Change, outcomes []dialect.Outcome) (dialect.Outcome, error) {
	if change.IfMissing == batch.Waiting {
		return 0, dialect.ErrBusy // retry the change, as for a locked row
	}
	if change.Route.DropsWithoutRow && change.MissingRow == batch.RowIsGone {
		return dialect.Written, nil
	}
	firstMissing := slices.Index(outcomes, dialect.NoRow)
	primaryKey := change.Route.Mapper.DescribeKey(change.Set[firstMissing])
	return 0, fmt.Errorf("%w with %s: check the mapping's table and key; if they are correct, "+
		"insert the row and retry, or set "+flushstate.DropSetting+" to discard such values", errLacksRow, primaryKey)
}
