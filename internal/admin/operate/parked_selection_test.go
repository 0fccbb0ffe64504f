package operate_test

import (
	"fmt"
	"slices"
	"strings"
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

const (
	consumedCause = `{"table":"o","reason":"bad","kind":"taken","entry":"#"}`
	summaryCause  = `{"table":"o","kind":"taken","entry":"0","version":"2","unlisted":%d}`
)

func (j *parkedJob) retry(name string) {
	j.t.Helper()
	selection, err := j.SelectToRetry(j.t.Context(), operate.ParkedFilter{Names: []string{name}})
	require.NoError(j.t, err)
	_, err = selection.Retry(j.t.Context())
	require.NoError(j.t, err)
}

// requestFor returns what the worker is asked to do with an entry: "retry", "drop" or "".
func (j *parkedJob) requestFor(name string) string {
	request, _ := j.server.Do(j.t, "HGET", "lockkeeper:flush:{views}:requests", name).(string)
	action, _, _ := strings.Cut(request, " ")
	return action
}

func TestDropKeepsEntriesQueuedForRetryUnlessNamed(t *testing.T) {
	const retried = "orders entry 1"
	for name, tt := range map[string]struct {
		entries      int
		filter       operate.ParkedFilter
		duringPrompt bool
		want         string
	}{
		"all":                     {entries: 2, want: "retry"},
		"table":                   {entries: 2, filter: operate.ParkedFilter{Table: "o"}, want: "retry"},
		"retry during the prompt": {entries: 2, duringPrompt: true, want: "retry"},
		"key with other entries":  {entries: 2, filter: operate.ParkedFilter{Names: []string{"orders"}}, want: "retry"},
		"key with one entry":      {entries: 1, filter: operate.ParkedFilter{Names: []string{"orders"}}, want: "drop"},
		"entry":                   {entries: 2, filter: operate.ParkedFilter{Names: []string{retried}}, want: "drop"},
	} {
		t.Run(name, func(t *testing.T) {
			j := newParkedJob(t)
			j.NamesOf = func(string) []string { return nil }
			j.park(tt.entries, "orders entry #", consumedCause)
			if !tt.duringPrompt {
				j.retry(retried)
			}
			selection, err := j.SelectToDrop(t.Context(), tt.filter)
			require.NoError(t, err)
			if tt.duringPrompt {
				j.retry(retried)
			}

			result, err := selection.Drop(t.Context())
			require.NoError(t, err)

			assert.Equal(t, j.requestFor(retried), tt.want)
			assert.Contains(t, result, "1 entry dropped; the active worker will delete the only copy of 1 consumed value")
		})
	}
}

func TestDropKeepsEntriesWhoseSummaryIsQueuedForRetry(t *testing.T) {
	j := newParkedJob(t)
	j.park(2, "orders entry #", consumedCause)
	j.park(1, "orders entry 0", fmt.Sprintf(summaryCause, 50))
	j.retry("orders entry 0")
	selection, err := j.SelectToDrop(t.Context(), operate.ParkedFilter{})
	require.NoError(t, err)

	result, err := selection.Drop(t.Context())
	require.NoError(t, err)

	assert.Equal(t, selection.Consumed, 0, "the prompt must not count them")
	assert.Equal(t, j.requestFor("orders entry 1"), "")
	assert.Equal(t, result, "0 entries dropped; 52 skipped (queued for retry; name an entry to drop it anyway)")
}

func TestDropSkipsSummaryOnlyIfItHasChanged(t *testing.T) {
	for name, tt := range map[string]struct {
		unlisted        int
		request, result string
	}{
		"published again": {unlisted: 50, request: "drop", result: "650 entries dropped"},
		"grown":           {unlisted: 51, result: "600 consumed values; 50 skipped"},
	} {
		t.Run(name, func(t *testing.T) {
			j := newParkedJob(t)
			publish := func(attempts, unlisted int) {
				j.server.Do(t, "HSET", j.keys.Parked, "orders entry 0", fmt.Sprintf("%d 900 900 "+summaryCause, attempts, unlisted))
			}
			j.park(600, "orders entry #", consumedCause)
			publish(1, 50)
			selection, err := j.SelectToDrop(t.Context(), operate.ParkedFilter{})
			require.NoError(t, err)
			publish(2, tt.unlisted)
			selection.Progress = func(int) { publish(3, 1) } // the worker lists more entries in place of the dropped ones

			result, err := selection.Drop(t.Context())
			require.NoError(t, err)

			assert.Equal(t, j.requestFor("orders entry 0"), tt.request)
			assert.Contains(t, result, tt.result)
		})
	}
}
