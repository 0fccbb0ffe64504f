package operate_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/operate"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The worker may start on a batch before the next one is queued, and an older entry must not overwrite a newer one.
func TestConsumedEntriesAreRetriedOldestFirst(t *testing.T) {
	j := newParkedJob(t)
	j.park(1200, "orders entry #", `{"reason":"bad","kind":"taken","entry":"#"}`)
	selection, err := j.SelectToRetry(t.Context(), operate.ParkedFilter{Names: []string{"orders"}})
	require.NoError(t, err)

	var progress []int
	selection.Progress = func(processed int) {
		progress = append(progress, processed)
		command := []string{"HMGET", "lockkeeper:flush:{views}:requests"}
		for id := 1; id <= processed; id++ {
			command = append(command, fmt.Sprint("orders entry ", id))
		}
		if i := slices.Index(j.server.Do(t, command...).([]any), nil); i >= 0 {
			t.Errorf("entry %d is not among the first %d retries", i+1, processed)
		}
	}

	_, err = selection.Retry(t.Context())
	require.NoError(t, err)
	assert.SliceEqual(t, progress, []int{500, 1000, 1200})
}

func TestDropKeepsKeysParkedAfterSelection(t *testing.T) {
	j := newParkedJob(t)
	j.park(3, "v:#", `{"reason":"bad"}`)
	selection, err := j.SelectToDrop(t.Context(), operate.ParkedFilter{})
	require.NoError(t, err)
	j.server.Do(t, "HSET", j.keys.Parked, "v:1", `2 1 9 {"reason":"parked again"}`, "v:9", `1 9 9 {"reason":"new"}`)

	result, err := selection.Drop(t.Context())
	require.NoError(t, err)

	assert.Equal(t, result, "2 keys dropped; 1 skipped (parked again or flushed in the meantime)")
	assert.Equal(t, fmt.Sprint(j.server.Do(t, "HKEYS", j.keys.Parked)), "[v:1 v:9]")
}
