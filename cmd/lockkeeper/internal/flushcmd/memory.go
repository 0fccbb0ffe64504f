package flushcmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// baseMemoryLimit is a worker's normal soft memory limit for the Go runtime. The executable adds about 28 MiB of
	// resident memory.
	baseMemoryLimit = 54 << 20

	// runtimeMemory is the runtime's overhead outside the heap.
	runtimeMemory = 10 << 20
)

// limitMemory keeps the heap from doubling under a backlog, unless the user has tuned the garbage collector. The limit
// is process-wide, so the library doesn't set it.
func limitMemory() {
	if os.Getenv("GOMEMLIMIT") == "" && os.Getenv("GOGC") == "" {
		adjustMemoryLimit()
	}
}

// adjustMemoryLimit sets the limit now, and again after each collection.
func adjustMemoryLimit() {
	live := []metrics.Sample{{Name: "/gc/heap/live:bytes"}}
	metrics.Read(live)
	debug.SetMemoryLimit(memoryLimitFor(int64(live[0].Value.Uint64())))
	runtime.AddCleanup(new([32]byte), func(struct{}) { adjustMemoryLimit() }, struct{}{})
}

// memoryLimitFor returns a limit with headroom above the live heap. With a fixed limit, large values would make the
// garbage collector run continuously.
func memoryLimitFor(liveBytes int64) int64 {
	return max(baseMemoryLimit, liveBytes+liveBytes/3+runtimeMemory)
}
