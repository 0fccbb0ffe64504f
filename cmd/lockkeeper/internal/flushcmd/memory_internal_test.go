package flushcmd

import (
	"os"
	"os/exec"
	"runtime"
	"runtime/debug"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The limit is that of a whole process, so the test runs in one of its own.
func TestMemoryLimitFollowsTheLiveHeap(t *testing.T) {
	const isChild = "LOCKKEEPER_TEST_MEMORY"
	if os.Getenv(isChild) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		child.Env = append(os.Environ(), isChild+"=1", "GOGC=", "GOMEMLIMIT=")
		out, err := child.CombinedOutput()
		require.NoError(t, err, out)
		return
	}
	awaitLimit := func(fits func(limit int64) bool) {
		for !fits(debug.SetMemoryLimit(-1)) {
			runtime.GC()
			time.Sleep(time.Millisecond)
		}
	}
	limitMemory()
	awaitLimit(func(limit int64) bool { return limit == baseMemoryLimit })
	large := make([]byte, 120<<20)
	awaitLimit(func(limit int64) bool { return limit > 160<<20 })
	runtime.KeepAlive(large)
	awaitLimit(func(limit int64) bool { return limit == baseMemoryLimit })
}
