package schedule

import (
	"context"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A shutdown begins during each request in turn, from the tick until after the run.
func TestShutdownLosesNoRunThatMayFinish(t *testing.T) {
	t.Parallel()
	const maxRequests, interval = 14, 10 * time.Second
	for name, edit := range map[string]func(*Job){"same name": noEdit, "renamed": editName} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			var runs atomic.Int64
			job := Job{Name: "report", When: Every(interval), Leader: isLeader}
			job.Run = func(context.Context, Tick) error {
				runs.Add(1)
				return nil
			}
			job.Ended = func(_ Tick, outcome Outcome, _ error) { assert.Equal(t, outcome, OK) }
			runBriefly(t, server, job)
			edit(&job)

			for request := int64(1); request <= maxRequests; request++ {
				sleepUntil(time.Duration(request)*interval - time.Second)
				p := newProcess(t, server, "stopping", noSkew, job)
				p.scheduler.cfg.FinishRuns = true
				countdown := p.stopAfterCountdown()
				p.start()
				time.Sleep(time.Second / 2)

				countdown.Store(request)
				time.Sleep(time.Second)
				p.stop()
				runBriefly(t, server, job)

				require.Equal(t, runs.Load(), request, "each tick must run once")
			}
		})
	}
}

func TestShutdownDuringClaimStartsNoRun(t *testing.T) {
	for name, tt := range map[string]struct {
		finishRuns bool
		replyDelay time.Duration
	}{
		"runs may not finish":   {replyDelay: time.Millisecond},
		"Redis is unresponsive": {finishRuns: true, replyDelay: time.Hour},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			job := Job{Name: "report", When: Every(time.Second), Leader: isLeader}
			p := newProcess(t, server, "a", noSkew, runs.track("a", job, noWork))
			p.scheduler.cfg.FinishRuns = tt.finishRuns
			p.conn.after = func(ctx context.Context, script string) error {
				if script != "claim" {
					return nil
				}
				p.cancel()
				return sleep(ctx, tt.replyDelay)
			}

			p.start().reap()

			runs.assertNew(t, "")
			assert.LessOrEqual(t, time.Since(clockStart), 10*time.Second)
		})
	}
}

// runBriefly runs a scheduler for a second.
func runBriefly(t *testing.T, server *fakeServer, job Job) {
	p := startProcess(t, server, "other", noSkew, job)
	time.Sleep(time.Second)
	p.stop()
}

// stopAfterCountdown returns a counter that each request decrements. The shutdown begins when it reaches zero, before
// the reply arrives.
func (p *process) stopAfterCountdown() *atomic.Int64 {
	countdown := new(atomic.Int64)
	p.conn.after = func(ctx context.Context, _ string) error {
		if countdown.Add(-1) == 0 {
			p.cancel()
		}
		return sleep(ctx, time.Millisecond)
	}
	return countdown
}
