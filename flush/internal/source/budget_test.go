package source_test

import (
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// readWithin sends a script for each of some values of these sizes, and returns how many are read. The scripts are
// imitated: one whose value exceeds twice its share returns only the size, unless it is the first of its pipeline.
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
		if got := readWithin(t, new(source.Budget), slices.Repeat([]int{size}, 16)); got != want {
			t.Errorf("%d of 16 values of %d bytes are read, want %d", got, size, want)
		}
	}
}

func TestBudgetWidensInStepsAndNarrowsAtOnce(t *testing.T) {
	var budget source.Budget
	var widths []int
	for _, size := range []int{10, 10, 10, 10 << 20} {
		readWithin(t, &budget, slices.Repeat([]int{size}, budget.Width()))
		widths = append(widths, budget.Width())
	}
	if want := []int{64, 256, 300, 1}; !slices.Equal(widths, want) {
		t.Errorf("the pipelines have the widths %v, want %v", widths, want)
	}
}
