package sink

import (
	"errors"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// setResults translates the database's outcomes into the TableResult of each batch row. outcomes has one element per table
// row, and sources[i] is the batch row that produced table row i.
func setResults(r *route.Route, sources []*batch.Change, outcomes []dialect.Outcome) error {
	hasFoundRow := r.HasFoundRow.Load() || slices.ContainsFunc(outcomes, func(o dialect.Outcome) bool { return o != dialect.NoRow })
	// A mapping that has never found a row may have the wrong primary key, so "no_row: drop" could discard all its values.
	mayDrop := r.DropsNoRow && hasFoundRow
	for i := 0; i < len(outcomes); {
		change := sources[i]
		tableRows := max(1, len(change.Set)) // without a Set, row.Cells is the only table row
		outcome, err := joinOutcomes(change, outcomes[i:i+tableRows])
		if err != nil {
			return err
		}
		switch {
		case outcome == dialect.Unchanged:
			change.TableResult = batch.Unchanged
		case outcome == dialect.Busy:
			change.TableResult = batch.Waiting
		case outcome == dialect.NoRow && change.IfMissing == batch.Parked && mayDrop:
			change.TableResult = batch.Dropped
		case outcome == dialect.NoRow:
			change.TableResult = change.IfMissing
		}
		i += tableRows
	}
	return nil
}

// errLacksRow marks an entry of which only some elements have a row to update.
var errLacksRow = errors.New("the table has no row")

// joinOutcomes combines the outcomes of an entry's elements. It fails if some were written and others need a retry,
// because an entry is parked or retried as a whole.
func joinOutcomes(change *batch.Change, outcomes []dialect.Outcome) (dialect.Outcome, error) {
	missing := slices.Index(outcomes, dialect.NoRow)
	lacksRow := missing >= 0
	waitsForRow := lacksRow && change.IfMissing == batch.Waiting
	allEqual := slices.Min(outcomes) == slices.Max(outcomes)
	switch {
	case allEqual:
		return outcomes[0], nil
	case slices.Contains(outcomes, dialect.Busy), waitsForRow:
		return 0, dialect.ErrBusy
	case lacksRow && !change.Route.DropsNoRow:
		return 0, fmt.Errorf("%w with %s: insert the row and retry, or set no_row: drop", errLacksRow, change.Route.Mapper.DescribeKey(change.Set[missing]))
	}
	return dialect.Written, nil
}
