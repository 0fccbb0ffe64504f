package source_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// readWithin requests values of the given sizes, and returns how many were read. It fakes the scripts: one whose value
// exceeds twice its share returns only the size, unless it comes first in its pipeline.
func readWithin(t *testing.T, budget *source.Budget, sizes []int) (read int) {
	t.Helper()
	replies, err := budget.Send(len(sizes), func(shares []source.Share) (replies []any, _ error) {
		for i, share := range shares {
			if size := sizes[share.Index]; i > 0 && size > 2*share.Bytes {
				replies = append(replies, int64(size))
			} else {
				replies = append(replies, []any{"value", int64(size)})
			}
		}
		return replies, nil
	})
	require.NoError(t, err)
	return len(slices.DeleteFunc(replies, source.IsOverShare))
}

func TestBudgetReadsFewLargeValuesAtATime(t *testing.T) {
	for size, want := range map[int]int{10: 16, 100 << 10: 6, 10 << 20: 2} {
		t.Run(fmt.Sprint(size, " bytes"), func(t *testing.T) {
			assert.Equal(t, readWithin(t, new(source.Budget), slices.Repeat([]int{size}, 16)), want)
		})
	}
}

func TestBudgetWidensGraduallyAndNarrowsImmediately(t *testing.T) {
	var budget source.Budget
	var widths []int
	for _, size := range []int{10, 10, 10, 10 << 20} {
		readWithin(t, &budget, slices.Repeat([]int{size}, budget.Width()))
		widths = append(widths, budget.Width())
	}

	assert.SliceEqual(t, widths, []int{64, 256, 300, 1})
}
