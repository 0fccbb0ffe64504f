package draft

import (
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// storedValues compares the sample with the stored rows, by column name.
type storedValues struct {
	rows    map[string][]comparison
	numbers map[string]*value.Lowering // for columns of amounts: whether writing the sample would lower the stored numbers
}

func compareWithRows(ctx context.Context, f facts, key rowKey, columns []column) storedValues {
	s := storedValues{make(map[string][]comparison), make(map[string]*value.Lowering)}
	for _, c := range lists.Filter(columns, func(c column) bool { return f.table != nil && c.isFromRedis() }) {
		s.rows[c.name] = f.table.compare(ctx, f.entries, key.columns, c)
		if c.hasAmounts() {
			s.numbers[c.name] = &value.Lowering{Column: c.name}
			for _, row := range s.rows[c.name] {
				s.numbers[c.name].Compare(row.name, row.stored, row.sent)
			}
		}
	}
	return s
}

func (s storedValues) countEqual(c column) int {
	return len(lists.Filter(s.rows[c.name], comparison.isEqual))
}

// mayBeCached reports whether a field equals most of its rows, and so may be a cached copy of them.
func (s storedValues) mayBeCached(c column) bool {
	equal := s.countEqual(c)
	return equal > 1 && isMajority(equal, len(s.rows[c.name])) && c.from.isField()
}

// showsDecrease reports whether a total is slightly below its row. A much lower one may have restarted from zero.
func (s storedValues) showsDecrease(c column) bool {
	return s.numbers[c.name].IsAny() && !slices.ContainsFunc(s.rows[c.name], func(row comparison) bool { return row.ratio() < restartRatio })
}

// countNeverResetKeys returns the number of compared Redis keys if an increase-only counter shows that none was reset.
// A reset would restart that counter from zero, so the sign is that it exceeds the stored number in every row.
func (s storedValues) countNeverResetKeys() (count int) {
	for name, lowering := range s.numbers {
		if isMonotonicName(name) {
			count = max(count, lowering.CountIfAllAhead())
		}
	}
	return count
}
