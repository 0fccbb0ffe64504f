package lists_test

import (
	"slices"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

func TestMapKeepsTheOrderAndNil(t *testing.T) {
	if got := lists.Map([]int{3, 1, 2}, strconv.Itoa); !slices.Equal(got, []string{"3", "1", "2"}) {
		t.Errorf("got %q", got)
	}
	if lists.Map(nil, strconv.Itoa) != nil || lists.Map([]int{}, strconv.Itoa) == nil {
		t.Error("nil and an empty list have become the same, although they differ in JSON")
	}
}

func TestBestReturnsAllOfTheHighestRank(t *testing.T) {
	ranks := map[string][]int{"a": {-2, 9}, "b": {-1, 1}, "c": {-1, 0}, "d": {-1, 1}}
	got := lists.Best([]string{"a", "b", "c", "d"}, func(item string) []int { return ranks[item] })
	if !slices.Equal(got, []string{"b", "d"}) {
		t.Errorf("got %q, want b and d", got)
	}
}
