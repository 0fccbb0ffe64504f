package lists_test

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMapKeepsTheOrderAndNil(t *testing.T) {
	got := lists.Map([]int{3, 1, 2}, strconv.Itoa)
	assert.SliceEqual(t, got, []string{"3", "1", "2"})

	// The difference is visible in JSON.
	assert.True(t, lists.Map(nil, strconv.Itoa) == nil, "nil must stay nil")
	assert.True(t, lists.Map([]int{}, strconv.Itoa) != nil, "an empty slice must not become nil")
}
