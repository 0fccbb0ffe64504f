package flushcmd

import (
	"os"
	"runtime"
	"runtime/debug"
	"runtime/metrics"
)

const (
	// usualMemory is what Go's runtime may use in a worker. The program's code adds about 28 MiB of resident memory.
	usualMemory = 54 << 20

	// runtimeMemory is what the runtime needs beside the heap.
	runtimeMemory = 10 << 20
)

// limitMemory keeps the heap from doubling under a backlog, unless the user has tuned Go's collector. It affects the whole
// process, so the library does not do it.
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

// memoryLimitFor leaves room for garbage also if large values need more than usual. Otherwise the collector would run all the time.
func memoryLimitFor(liveBytes int64) int64 {
	return max(usualMemory, liveBytes+liveBytes/3+runtimeMemory)
}
