package jobstore

import (
	"fmt"
	"strconv"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// The limit holds as MEMORY USAGE measures it, and busy jobs don't evict the only run of a rare one.
func TestOutputStaysWithinMemoryLimit(t *testing.T) {
	t.Parallel()
	const maxBytes, maxRuns = 1 << 20, 10
	server := redistest.Start(t)
	now := time.Now().UnixMicro() // a run's ID is its start time
	eval := func(t *testing.T, lua *script.Script, args ...string) {
		server.Do(t, append([]string{"EVAL", lua.Source(), "1", "output", strconv.Itoa(OutputBlock)}, args...)...)
	}
	addRun := func(t *testing.T, job string, id int64, size int) {
		const keepFrom, offset = "0", "0"
		eval(t, appendOutputScript, strconv.Itoa(maxBytes), strconv.Itoa(maxRuns), millis(stateTTL),
			job, fmt.Sprint(id), keepFrom, offset, strings.Repeat("x", size))
	}
	storedRuns := func(t *testing.T, job string) []string {
		ids, _ := server.Do(t, "HGET", "output", "job "+job).(string)
		return strings.Fields(ids)
	}

	for name, tt := range map[string]struct{ jobs, runs, size int }{
		"large outputs":  {jobs: 5, runs: 40, size: 64 << 10},
		"medium outputs": {jobs: 200, runs: 400, size: 2050},
		"tiny outputs":   {jobs: 300, runs: 700, size: 1},
	} {
		t.Run(name, func(t *testing.T) {
			addRun(t, "expired", now-(stateTTL+time.Hour).Microseconds(), 10)
			addRun(t, "rare", now, 10)
			longName := func(i int) string { return fmt.Sprintf("%0100d", i%tt.jobs) }
			for i := range tt.runs {
				addRun(t, longName(i), now+int64(i+1), tt.size)
			}

			used := server.Do(t, "MEMORY", "USAGE", "output", "SAMPLES", "0").(int64)
			assert.LessOrEqual(t, used, maxBytes)
			assert.GreaterOrEqual(t, used, maxBytes/2)
			assert.Len(t, storedRuns(t, "rare"), 1)
			assert.Len(t, storedRuns(t, "expired"), 0)

			for i := range tt.jobs {
				eval(t, deleteOutputScript, longName(i))
			}
			eval(t, deleteOutputScript, "rare")
			assert.Len(t, script.Texts(server.Do(t, "HKEYS", "output")), 0, "deleting all jobs must delete the hash")
		})
	}

	t.Run("runs per job", func(t *testing.T) {
		for i := range int64(maxRuns + 5) {
			addRun(t, "busy", now+i, 10)
		}

		const fieldsPerRun, sharedFields = 4, 6 // see lua/outputs.lua
		assert.Len(t, storedRuns(t, "busy"), maxRuns)
		assert.Equal(t, server.Do(t, "HLEN", "output").(int64), maxRuns*fieldsPerRun+sharedFields)
	})
}
