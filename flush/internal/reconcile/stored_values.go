package reconcile

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// ignoreFormatting edits stored, so that formatting isn't reported as a difference. If Redis has 09:30 and the
// database returns it as 09:30:00, the cell in stored becomes 09:30. stored[i] holds the rows of changes[i].
func (rc *Reconciler) ignoreFormatting(
	ctx context.Context, t *dialect.Table, changes []batch.Change, stored []storedRows,
) error {
	if t.Write == dialect.Insert || len(t.Columns) == 0 {
		return nil
	}

	var fromRedis, fromDatabase [][]any
	for i := range changes {
		redisRows := changes[i].TableRows()
		counterparts, _ := changes[i].Route.Mapper.PairRows(redisRows, stored[i])
		for n, row := range redisRows {
			if counterparts[n] != nil {
				fromRedis = append(fromRedis, withOnlyComparableValues(t, row))
				fromDatabase = append(fromDatabase, counterparts[n])
			}
		}
	}

	// This edits the rows in fromDatabase, which are the same slices as those in stored.
	return rc.Sink.Tables.IgnoreFormatDifferences(ctx, rc.Sink.DB, t, fromRedis, fromDatabase)
}

// withOnlyComparableValues returns a copy of a row with NULL for the cells that don't say what the table should hold,
// such as a missing field or an increment. IgnoreFormatDifferences skips NULLs.
func withOnlyComparableValues(t *dialect.Table, row []any) []any {
	row = slices.Clone(row)
	for n, c := range t.Columns {
		cell := len(t.Key) + n
		if c.Merge.Accumulates() || row[cell] == (value.Absent{}) {
			row[cell] = nil
		}
	}
	return row
}

// isUnreadable reports whether a stored value couldn't be converted to the type of its mapped column.
func isUnreadable(v any) bool {
	_, ok := v.(dialect.Unreadable)
	return ok
}
