package hostcall

import (
	"context"
	"fmt"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/hosttest"
)

const patience = 2 * time.Second

func TestRunKeepsSlowCallsConcurrent(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{Patience: patience}
		start := time.Now()

		var callers sync.WaitGroup
		for range 2000 {
			callers.Go(func() { r.Run(func() { time.Sleep(time.Second) }) })
		}
		callers.Wait()

		assert.Equal(t, time.Since(start), time.Second)
		assert.Equal(t, r.Pending(), 0)
	})
}

func TestRunWaitsBehindSlowSerialCalls(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{Patience: patience}
		turn := make(chan struct{}, 1)

		var callers sync.WaitGroup
		for range 100 {
			callers.Go(func() {
				var hasRun atomic.Bool
				r.Run(func() {
					turn <- struct{}{}
					time.Sleep(time.Second)
					<-turn
					hasRun.Store(true)
				})
				assert.True(t, hasRun.Load())
			})
			synctest.Wait()
		}
		callers.Wait()
	})
}

func TestQuickCallsDoNotHideBlockedOne(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{Patience: patience}
		gate := hosttest.NewGate(t)
		gate.Block()
		start := time.Now()
		for i := range 10 {
			time.AfterFunc(time.Duration(i+1)*patience/20, func() { r.Run(func() {}) })
		}

		assert.True(t, r.Run(gate.Pass))

		assert.Equal(t, time.Since(start), patience)
		assert.False(t, r.Run(func() { t.Error("called while blocked") }))

		gate.Unblock()
		synctest.Wait()
		assert.True(t, r.Run(func() {}))
	})
}

func TestRunPanicsOnCallersGoroutine(t *testing.T) {
	r := &Runner{Patience: time.Hour}
	defer func() {
		report := fmt.Sprint(recover())

		assert.Contains(t, report, "bug in the host")
		assert.Contains(t, report, "runner_test.go", "the stack must show where it happened")
		assert.Equal(t, r.Pending(), 0)
	}()

	r.Run(func() { panic("bug in the host") })
}

func TestFlushWaitsForQueueInOrder(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		r := &Runner{Patience: patience}
		var order []int
		for i := range 5 {
			r.Enqueue(func() {
				time.Sleep(time.Second)
				order = append(order, i)
			})
		}

		r.Flush(t.Context())

		assert.SliceEqual(t, order, []int{0, 1, 2, 3, 4})
	})
}

func TestFlushGivesUpOnBlockedCall(t *testing.T) {
	for name, tt := range map[string]struct{ timeout, want time.Duration }{
		"live context":    {timeout: time.Hour, want: patience},
		"context expires": {timeout: time.Second, want: time.Second},
		"done context":    {timeout: 0, want: 500 * time.Millisecond},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				r := &Runner{Patience: patience}
				gate := hosttest.NewGate(t)
				gate.Block()
				r.Enqueue(gate.Pass)
				ctx, cancel := context.WithTimeout(t.Context(), tt.timeout)
				defer cancel()
				start := time.Now()

				r.Flush(ctx)

				assert.Equal(t, time.Since(start), tt.want)
			})
		})
	}
}
