package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// storedValues holds a comparison of the sample with the stored rows, which shows what writing the sample would
// change. Both maps are indexed by column name.
type storedValues struct {
	// byColumn has the compared values for each column that is filled from Redis.
	byColumn map[string][]comparison

	// amounts counts the rows that would decrease or increase, for each numeric column other than IDs and times.
	amounts map[string]*value.Lowering
}

// compareWithRows queries the values that the columns have in the rows of the sampled entries.
func compareWithRows(ctx context.Context, f facts, key rowKey, columns []column) storedValues {
	stored := storedValues{
		byColumn: make(map[string][]comparison),
		amounts:  make(map[string]*value.Lowering),
	}
	if f.table == nil {
		return stored
	}

	for _, c := range lists.Filter(columns, column.isFromRedis) {
		compared := f.table.compare(ctx, f.entries, key.columns, c)
		stored.byColumn[c.name] = compared
		if c.hasAmounts() {
			stored.amounts[c.name] = countDecreases(c, compared)
		}
	}
	return stored
}

func countDecreases(c column, compared []comparison) *value.Lowering {
	lowering := &value.Lowering{Column: c.name}
	for _, row := range compared {
		lowering.Compare(row.name, row.stored, row.fromRedis)
	}
	return lowering
}

func (s storedValues) countEqual(c column) int {
	return len(lists.Filter(s.byColumn[c.name], comparison.isEqual))
}

func (s storedValues) countDiffering(c column) int {
	return len(s.byColumn[c.name]) - s.countEqual(c)
}

// hasNewerRow reports whether some row has a later time in the column than Redis does.
func (s storedValues) hasNewerRow(c column) bool {
	return slices.ContainsFunc(s.byColumn[c.name], comparison.isBehind)
}

// mayBeCached reports whether a field equals most of its rows, and so may be a cached copy of them.
func (s storedValues) mayBeCached(c column) bool {
	equal := s.countEqual(c)
	return equal > 1 && isMajority(equal, len(s.byColumn[c.name])) && c.from.isField()
}

// A total that is below this fraction of the stored number may have restarted from zero.
const restartRatio = 0.75

// showsDecrease reports whether some total is below its row, and none is so low that it may have restarted.
func (s storedValues) showsDecrease(c column) bool {
	for _, row := range s.byColumn[c.name] {
		if row.ratio() < restartRatio {
			return false
		}
	}
	return s.amounts[c.name].IsAny()
}

// countNeverResetKeys returns how many sampled Redis keys were evidently not lost and recreated, which would have
// restarted their counters from zero. It needs a counter that only increases, and is ahead of every compared row:
//
//	views in Redis   views in SQL   Result
//	105, 230         100, 200       2
//	105, 3           100, 200       0
func (s storedValues) countNeverResetKeys() int {
	count := 0
	for name, lowering := range s.amounts {
		if isMonotonicName(name) {
			count = max(count, lowering.CountIfAllAhead())
		}
	}
	return count
}
