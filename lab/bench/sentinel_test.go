package main

import (
	"context"
	"runtime"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// BenchmarkSentinel compares free locks under Config.Sentinel with SET NX and WAIT, on a primary with two replicas.
func BenchmarkSentinel(b *testing.B) {
	group := redistest.StartSentinel(b)
	group.Set("down-after-milliseconds", "3600000")
	addr := sentinelGroup.formatAddr(group.Addrs())
	primary := group.Primary()

	for _, goroutines := range []int{1, 16, 128} {
		for _, sys := range replicaSystems() {
			switch sys.name {
			case "raw-wait", "lockkeeper-goredis-sentinel", "lockkeeper-rueidis-sentinel":
				b.Run(strconv.Itoa(goroutines)+"/"+sys.name, func(b *testing.B) {
					s, err := sys.open(addr, 10*time.Second)
					require.NoError(b, err)
					reportCycles(b, primary, s, goroutines)
				})
			}
		}
	}
}

// reportCycles reports the rate, requests and allocations of b.N cycles. It closes the session before it stops
// measuring, so that background requests count.
func reportCycles(b *testing.B, primary *redistest.Server, s session, goroutines int) {
	const warmUpCycles = 256
	cycleConcurrently(b, s, goroutines, warmUpCycles)
	primary.ResetStats(b)
	runtime.GC()
	b.ReportAllocs()
	b.ResetTimer()

	cycleConcurrently(b, s, goroutines, b.N)
	s.close()

	b.StopTimer()
	counts := primary.Commands(b)
	requests := counts["evalsha"] + counts["eval"] + counts["wait"]
	if _, isRaw := s.(*rawWait); isRaw { // otherwise, scripts call SET
		requests += counts["set"]
	}
	b.ReportMetric(float64(b.N)/b.Elapsed().Seconds(), "cycles/s")
	b.ReportMetric(float64(requests)/float64(b.N), "requests/op")
}

// cycleConcurrently shares a number of cycles among goroutines, each of which has a lock of its own.
func cycleConcurrently(b *testing.B, s session, goroutines, cycles int) {
	var begun atomic.Int64
	var workers sync.WaitGroup
	for i := range goroutines {
		m := s.mutex("bench" + strconv.Itoa(i))
		workers.Go(func() {
			ctx, cancel := context.WithCancel(b.Context())
			defer cancel()

			for begun.Add(1) <= int64(cycles) {
				err := m.lock(ctx)
				if err == nil {
					err = m.unlock(ctx)
				}
				if err != nil {
					b.Error(err)
					return
				}
			}
		})
	}
	workers.Wait()
}
