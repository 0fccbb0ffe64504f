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

// The limit applies to the whole process, so the test runs in a child process.
func TestMemoryLimitFollowsTheLiveHeap(t *testing.T) {
	const isChild = "LOCKKEEPER_TEST_MEMORY"
	if os.Getenv(isChild) == "" {
		child := exec.CommandContext(t.Context(), os.Args[0], "-test.run=^"+t.Name()+"$", "-test.timeout=2m")
		child.Env = append(os.Environ(), isChild+"=1", "GOGC=", "GOMEMLIMIT=")
		out, err := child.CombinedOutput()
		require.NoError(t, err, string(out))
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

	const size = 120 << 20
	large := make([]byte, size)
	awaitLimit(func(limit int64) bool { return limit > size+size/3 })
	runtime.KeepAlive(large)
	awaitLimit(func(limit int64) bool { return limit == baseMemoryLimit })
}
