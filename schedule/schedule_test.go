package schedule

import (
	"context"
	"errors"
	"fmt"
	"regexp"
	"runtime"
	"slices"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestGuardedTickRunsOnce(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(10 * time.Second)}
		fast := startProcess(t, server, "fast", 3*time.Second, runs.track("fast", report, time.Second))
		exact := startProcess(t, server, "exact", noSkew, runs.track("exact", report, time.Second))
		slow := startProcess(t, server, "slow", -3*time.Second, runs.track("slow", report, time.Second))
		defer slow.stop()

		// Only the scheduler with the fastest clock runs a tick.
		time.Sleep(35 * time.Second)
		runs.assertNew(t, "fast 10s@7s, fast 20s@17s, fast 30s@27s")

		fast.stop()
		time.Sleep(20 * time.Second)
		runs.assertNew(t, "exact 40s@40s, exact 50s@50s")

		exact.stop()
		time.Sleep(20 * time.Second)
		runs.assertNew(t, "slow 1m0s@1m3s, slow 1m10s@1m13s")
	})
}

func TestStandbyTakesOverFromLeader(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Second), Leader: true}
		a := startProcess(t, server, "a", noSkew, runs.track("a", report, noWork))
		time.Sleep(time.Second / 2)
		b := startProcess(t, server, "b", noSkew, runs.track("b", report, noWork))
		time.Sleep(2 * time.Second)
		runs.assertNew(t, "a 1s@1s, a 2s@2s")

		// After a crash, the takeover needs at most the TTL plus a second.
		const ttl = 10 * time.Second
		time.Sleep(time.Second / 4)
		a.kill()
		defer a.reap()
		time.Sleep(ttl + time.Second)
		got := runs.drain()
		assertMatches(t, got, "^b ")
		assert.NotContains(t, got, "a ")

		// After a graceful shutdown, it is immediate.
		c := startProcess(t, server, "c", noSkew, runs.track("c", report, noWork))
		defer c.stop()
		time.Sleep(time.Second)
		runs.drain()
		b.cancel()
		defer b.stop()
		stoppedAt := time.Now()
		for runs.drain() == "" { // wait for the next tick
			time.Sleep(time.Millisecond)
		}

		holder := jobStatus(t, c.scheduler).Holder
		require.NotEqual(t, holder, nil)
		assert.Equal(t, holder.Who, "c")
		assert.LessOrEqual(t, holder.Since.Sub(stoppedAt), 100*time.Millisecond)
	})
}

func TestNewLeaderRunsMissedAndInterruptedTicks(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: true}
		start := func(name string) *process {
			return startProcess(t, server, name, noSkew, runs.track(name, report, 10*time.Second))
		}

		a := start("a")
		sleepUntil(time.Second)
		b := start("b")
		sleepUntil(58 * time.Second)
		a.kill() // before the first tick
		defer a.reap()

		sleepUntil(time.Minute + 18*time.Second)
		c := start("c")
		sleepUntil(2*time.Minute + 3*time.Second)
		b.kill() // during the second run
		defer b.reap()

		sleepUntil(2*time.Minute + 53*time.Second)
		d := start("d")
		defer d.stop()
		sleepUntil(3*time.Minute + 2*time.Second)
		c.stop() // during the third run
		sleepUntil(4*time.Minute + time.Second)

		got := runs.drain()
		assertMatches(t, got, "^b 1m0s@1m")
		assert.Contains(t, got, ", b 2m0s@2m0s, c 2m0s@2m")
		assert.Contains(t, got, ", c 3m0s@3m0s, d 3m0s@3m")
		assertMatches(t, got, ", d 4m0s@4m0s$")
		assertHistory(t, d.scheduler, "b ok", "b lost", "c ok", "c stopped (context canceled)", "d ok")
	})
}

func TestCatchUpRunsAtMostOneMissedTick(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		one := Job{Name: "one", When: Every(10 * time.Second), Leader: isLeader}
		none := Job{Name: "none", When: Cron("* * * * *", time.UTC), Leader: isLeader, CatchUp: CatchUpNone}
		jobs := []Job{runs.track("one", one, noWork), runs.track("none", none, noWork)}

		a := startProcess(t, server, "a", noSkew, jobs...)
		time.Sleep(65 * time.Second)
		a.stop()
		got := runs.drain()
		assertMatches(t, got, "^one 10s@10s, one 20s@20s, one 30s@30s, one 40s@40s, one 50s@50s, ")
		assert.Contains(t, got, "none 1m0s@1m0s")

		time.Sleep(10 * time.Minute) // no scheduler is running
		b := startProcess(t, server, "b", noSkew, jobs...)
		time.Sleep(7 * time.Second)
		runs.assertNew(t, "one 11m0s@11m5s, one 11m10s@11m10s")

		time.Sleep(50 * time.Second)
		b.stop()
	})
}

func TestLongRunsNeitherOverlapNorQueueUp(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("x", Job{Name: "report", When: Every(10 * time.Second), Leader: isLeader}, 34*time.Second)
		defer startProcess(t, server, "a", noSkew, job).stop()
		defer startProcess(t, server, "b", noSkew, job).stop()

		time.Sleep(90 * time.Second)

		runs.assertNew(t, "x 10s@10s, x 40s@44s, x 1m10s@1m18s")
	})

	runCase(t, "without catch-up", func(t *testing.T, server *fakeServer, runs *runLog) {
		job := runs.track("x", Job{Name: "report", When: Every(10 * time.Second), CatchUp: CatchUpNone}, 17*time.Second)
		defer startProcess(t, server, "a", noSkew, job).stop()
		defer startProcess(t, server, "b", noSkew, job).stop()

		time.Sleep(72 * time.Second)

		runs.assertNew(t, "x 10s@10s, x 30s@30s, x 50s@50s, x 1m10s@1m10s")
	})
}

func TestMinHoldDelaysTicksAndTriggers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		job := runs.track("x", Job{Name: "report", When: Every(10 * time.Second), MinHold: 25 * time.Second}, noWork)
		a := startProcess(t, server, "a", noSkew, job)
		b := startProcess(t, server, "b", noSkew, job)
		defer b.stop()

		sleepUntil(50 * time.Second)
		a.stop()
		sleepUntil(65 * time.Second)
		requireTrigger(t, b.scheduler, "report")
		time.Sleep(job.MinHold)

		runs.assertNew(t, "x 10s@10s, x 30s@35s, x 1m0s@1m0s, x !1m5s@1m25s")
	})
}

func TestMaxHoldMovesHangingJobToAnotherScheduler(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: isLeader, MaxHold: 30 * time.Second}
		unblock := make(chan struct{})
		cause := make(chan error, 1)
		hanging := report
		hanging.Run = func(ctx context.Context, _ Tick) error {
			<-ctx.Done()
			cause <- context.Cause(ctx)
			<-unblock
			return nil
		}

		defer startProcess(t, server, "a", noSkew, hanging).stop()
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", -time.Second, runs.track("b", report, noWork))
		defer b.stop()
		defer close(unblock)
		time.Sleep(3*time.Minute + 10*time.Second)

		runs.assertNew(t, "b 2m0s@2m1s, b 3m0s@3m1s")
		assert.ErrorIs(t, <-cause, errMaxHold)
		assertHistory(t, b.scheduler, "a hanging (schedule: the run does not return)", "b ok", "b ok")
	})
}

// All runs share one scheduler, which must survive each of them.
func TestHistoryRecordsEveryOutcome(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		var cause error
		callbacks := []func(context.Context) error{
			func(context.Context) error { return nil },
			func(context.Context) error { return errors.New("no disk\nleft \xff") },
			func(context.Context) error { panic("oh") },
			func(context.Context) error { runtime.Goexit(); return nil },
			func(ctx context.Context) error {
				<-ctx.Done()
				cause = context.Cause(ctx)
				return ctx.Err()
			},
			func(context.Context) error { return errors.New(strings.Repeat("ä", 2000)) },
			func(ctx context.Context) error { return sleep(ctx, 2*time.Second) }, // interrupted by the shutdown
		}
		calls := 0
		job := Job{Name: "report", When: Every(10 * time.Second), Timeout: 3 * time.Second}
		job.Run = func(ctx context.Context, _ Tick) error {
			calls++
			return callbacks[calls-1](ctx)
		}

		const lastTick = 70 * time.Second
		a := startProcess(t, server, "a", noSkew, job)
		time.Sleep(lastTick + startDelay + time.Second)
		a.stop()

		reader := newProcess(t, server, "b", noSkew, job).scheduler
		assertHistory(t, reader,
			"a ok",
			"a failed (no disk\nleft \uFFFD)",
			"a failed (panic: oh)",
			"a failed (schedule: Run has ended its goroutine)",
			"a timeout (context deadline exceeded)",
			"a failed ("+strings.Repeat("ä", 500)+" ...)",
			"a stopped (context canceled)")
		assert.ErrorIs(t, cause, errTimeout)

		entries, err := reader.History(t.Context(), "report", 1)
		require.NoError(t, err)
		require.Len(t, entries, 1)
		last := entries[0]
		assert.Equal(t, last.Job, "report")
		assert.Equal(t, last.Scheduled, clockStart.Add(lastTick))
		assert.Equal(t, last.Started, last.Scheduled.Add(startDelay))
		assert.Equal(t, last.Ended.Sub(last.Started), time.Second)
		assert.NotEqual(t, last.Fence, 0)
		assert.False(t, last.Triggered, "a tick is not a manual run")
	})
}

func TestHistoryIsBounded(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		const limit = 100 // the default of Config.Runs
		a := startProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(time.Second), Run: doNothing})
		defer a.stop()
		time.Sleep((limit + 50) * time.Second)

		entries, err := a.scheduler.History(t.Context(), "report", 10*limit)

		require.NoError(t, err)
		require.Len(t, entries, limit)
		assert.Greater(t, entries[0].Started.Sub(entries[limit-1].Started), 0, "the newest run comes first")
	})
}

func TestHistoryReadsAllPages(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(time.Hour), Run: doNothing})
		defer p.closeClient()
		const stored = 2*historyPageSize + 100
		key := p.scheduler.store.Keys("report").Runs
		for fence := 1; fence <= stored; fence++ {
			server.do(t, "LPUSH", key, fmt.Sprintf("%d tick 1000 5 6 ok a", fence))
		}
		server.do(t, "PEXPIRE", key, "60000")

		for _, limit := range []int{1, historyPageSize, historyPageSize + 1, stored, 10 * stored} {
			entries, err := p.scheduler.History(t.Context(), "report", limit)

			require.NoError(t, err)
			require.Len(t, entries, min(limit, stored))
			for i, run := range entries {
				require.Equal(t, run.Fence, lockkeeper.Fence(stored-i))
			}
		}
	})
}

func TestTriggerPauseAndResumeReachAllSchedulers(t *testing.T) {
	for name, canSubscribe := range map[string]bool{"subscribed": true, "polling": false} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			job := runs.track("x", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, time.Second)
			var processes []*process
			for range 3 {
				p := newProcess(t, server, "x", noSkew, job)
				if !canSubscribe {
					p.conn.subscription = failSubscription
				}
				defer p.start().stop()
				processes = append(processes, p)
			}
			scheduler := processes[1].scheduler
			latency := 10 * time.Millisecond
			if !canSubscribe {
				latency += pollInterval
			}
			sleepUntil(65 * time.Second)
			runs.assertNew(t, "x 1m0s@1m0s")

			requestedAt, err := scheduler.Trigger(t.Context(), "report", Request{By: "ann", Reason: "now"})
			require.NoError(t, err)
			assert.Equal(t, requestedAt, clockStart.Add(65*time.Second))
			time.Sleep(latency)
			assertMatches(t, runs.drain(), "^x !1m5s@1m")

			sleepUntil(80 * time.Second)
			require.NoError(t, scheduler.Pause(t.Context(), "report", Pause{By: "ben", Reason: "migration"}))
			time.Sleep(latency)
			status := jobStatus(t, scheduler)
			require.NotEqual(t, status.Paused, nil)
			assert.Equal(t, status.Paused.By, "ben")
			assert.Equal(t, status.Paused.Reason, "migration")
			assert.Equal(t, status.Next, time.Time{})

			// A paused job skips its ticks, but can still be triggered.
			sleepUntil(3*time.Minute + 5*time.Second)
			runs.assertNew(t, "")
			requireTrigger(t, scheduler, "report")
			time.Sleep(10 * time.Second)
			assertMatches(t, runs.drain(), "^x !3m5s@3m")

			require.NoError(t, scheduler.Resume(t.Context(), "report"))
			require.NoError(t, scheduler.Resume(t.Context(), "report"), "Resume must be idempotent")
			time.Sleep(50 * time.Second)
			runs.assertNew(t, "x 4m0s@4m0s")
		})
	}
}

func failSubscription(ctx context.Context) (context.Context, context.CancelFunc) {
	ctx, cancel := context.WithCancel(ctx)
	cancel()
	return ctx, cancel
}

func TestStatusReportsSchedulersAndJobs(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		jobs := func(version string) []Job {
			report := Job{Name: "report", When: Every(time.Minute), Leader: true, Detail: version}
			clean := Job{Name: "clean", When: Cron("30 2 * * *", time.UTC), Run: doNothing}
			return []Job{runs.track("x", report, 10*time.Second), clean}
		}
		a := startProcess(t, server, "a", 2*time.Second, jobs("v1")...)
		time.Sleep(time.Second)
		b := newProcess(t, server, "b", noSkew, jobs("v2")...)
		logs := b.captureLogs()
		b.start()
		time.Sleep(65 * time.Second)

		status := requireStatus(t, b.scheduler)
		assert.Equal(t, status.Schedule, testSchedule)
		assert.True(t, status.Differs, "the schedulers have different versions")
		require.Len(t, status.Members, 2)
		assert.Equal(t, status.Members[0].Label, "a")
		assert.Equal(t, status.Members[0].Ahead, 2*time.Second)
		assert.Equal(t, status.Members[1].Ahead, 0)
		assert.True(t, status.Members[0].Differs, "a differs from the caller")
		assert.False(t, status.Members[1].Differs, "b is the caller")
		assert.Contains(t, logs.String(), "other schedulers have different jobs or settings")
		assert.Equal(t, strings.Count(logs.String(), "different jobs"), 1, logs)

		report := status.Jobs[0]
		require.NotEqual(t, report.Holder, nil)
		assert.Equal(t, report.Holder.Who, "a")
		require.NotEqual(t, report.Running, nil)
		assert.Equal(t, report.Running.Who, "a")
		assert.Equal(t, report.Interrupted, nil)
		assert.Equal(t, report.Latest, nil)
		assert.Equal(t, report.Next, clockStart.Add(time.Minute))

		clean := status.Jobs[1]
		assert.Equal(t, clean.Next, clockStart.Add(2*time.Hour+30*time.Minute))
		assert.Equal(t, clean.When, "cron 30 2 * * * UTC")
		assert.Equal(t, clean.Holder, nil)

		// A crashed scheduler stays listed until its heartbeat expires.
		a.kill()
		time.Sleep(6 * time.Second)
		assert.Len(t, requireStatus(t, b.scheduler).Members, 2)

		time.Sleep(40 * time.Second)
		status = requireStatus(t, b.scheduler)
		assert.Len(t, status.Members, 1)
		assert.False(t, status.Differs, "only b is left")
		require.NotEqual(t, status.Jobs[0].Latest, nil)
		assert.Equal(t, status.Jobs[0].Latest.Who, "b")

		b.stop()
		a.reap()
		status = requireStatus(t, newProcess(t, server, "c", noSkew).scheduler)
		assert.Len(t, status.Members, 0)
		assert.False(t, status.Differs, "no scheduler is left")
		assert.Len(t, status.Jobs, 0)
	})
}

// A broken subscription may mean that Redis has restarted without its data.
func TestSchedulerSendsHeartbeatAfterResubscribing(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		a := newProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(time.Hour), Run: doNothing})
		cancels := make(chan context.CancelFunc, 2)
		a.conn.subscription = func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			cancels <- cancel
			return ctx, cancel
		}
		defer a.start().stop()
		time.Sleep(time.Second)

		server.do(t, "HDEL", "lockkeeper:schedule:{nightly}:members", a.scheduler.id)
		breakSubscription := <-cancels
		breakSubscription()
		time.Sleep(time.Second)

		assert.Len(t, requireStatus(t, a.scheduler).Members, 1)
	})
}

func TestStatusShowsCrashedRunAsInterrupted(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: true, CatchUp: CatchUpNone}
		a := startProcess(t, server, "a", noSkew, runs.track("a", report, 30*time.Second))
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", noSkew, runs.track("b", report, noWork))

		sleepUntil(65 * time.Second)
		a.kill()
		defer a.reap()
		defer b.stop()
		time.Sleep(15 * time.Second)

		// The lock is held again, but not by the scheduler that started the run.
		status := jobStatus(t, b.scheduler)
		assert.Equal(t, status.Running, nil)
		require.NotEqual(t, status.Interrupted, nil)
		assert.Equal(t, status.Interrupted.Who, "a")
		require.NotEqual(t, status.Holder, nil)
		assert.Equal(t, status.Holder.Who, "b")
		assert.Equal(t, status.Latest, nil)

		time.Sleep(time.Minute)
		runs.assertNew(t, "a 1m0s@1m0s, b 2m0s@2m0s")
		assertHistory(t, b.scheduler, "a lost", "b ok")
	})
}

func TestFastClockDoesNotConsumeFutureTicks(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		const lag = 3 * time.Second
		report := Job{Name: "report", When: Every(time.Minute)}
		fast := newProcess(t, server, "fast", 24*time.Hour, runs.track("fast", report, noWork))
		logs := fast.captureLogs()
		var claims atomic.Int64
		fast.conn.before = func(_ context.Context, script string) error {
			if script == "claim" {
				claims.Add(1)
			}
			return nil
		}

		defer fast.start().stop()
		defer startProcess(t, server, "slow", -lag, runs.track("slow", report, noWork)).stop()
		time.Sleep(10 * time.Minute)

		assert.LessOrEqual(t, claims.Load(), 30, "at most three claims per tick")
		assert.Contains(t, logs.String(), "clock skew")
		assert.Equal(t, strings.Count(logs.String(), "clock"), 1, logs)
		for entry := range strings.SplitSeq(runs.drain(), ", ") {
			times := strings.Split(strings.Fields(entry)[1], "@")
			scheduled, _ := time.ParseDuration(times[0])
			started, _ := time.ParseDuration(times[1])
			assert.GreaterOrEqual(t, started, scheduled-maxEarly-time.Second, entry)
			assert.LessOrEqual(t, started, scheduled+lag, entry)
		}
	})
}

func TestNewOrRescheduledJobDoesNotCatchUp(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		time.Sleep(10 * time.Minute)
		report := Job{Name: "report", When: Cron("0 * * * *", time.UTC)}
		a := startProcess(t, server, "a", noSkew, runs.track("a", report, noWork))
		time.Sleep(90 * time.Minute)
		a.stop()
		runs.assertNew(t, "a 1h0m0s@1h0m0s")

		report.When = Cron("30 * * * *", time.UTC)
		defer startProcess(t, server, "b", noSkew, runs.track("b", report, noWork)).stop()
		time.Sleep(time.Hour)
		runs.assertNew(t, "b 2h30m0s@2h30m0s")
	})
}

// A job raises its fencing token if its database has seen a larger one.
func TestRaisingFenceDoesNotInterruptRun(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("a", Job{Name: "report", When: Every(10 * time.Second), Leader: isLeader}, time.Second)
		work := job.Run
		job.Run = func(ctx context.Context, tick Tick) error {
			if err := tick.Lease.RaiseFence(ctx, tick.Lease.Fence()+1_000_000_000); err != nil {
				return err
			}
			return work(ctx, tick)
		}
		a := startProcess(t, server, "a", noSkew, job)
		defer a.stop()

		time.Sleep(20*time.Second + time.Second/2) // halfway through the second run
		status := jobStatus(t, a.scheduler)
		assert.NotEqual(t, status.Running, nil)
		assert.Equal(t, status.Interrupted, nil)

		time.Sleep(14 * time.Second)
		runs.assertNew(t, "a 10s@10s, a 20s@20s, a 30s@30s")
		assertHistory(t, a.scheduler, "a ok", "a ok", "a ok")
	})
}

func TestOnlyLockHolderClaimsTicksOnceAndInOrder(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, Job{Name: "report", When: Every(10 * time.Second), Run: doNothing})
		defer p.closeClient()
		runner := p.scheduler.job("report")
		claim := func(tick int64) bool {
			t.Helper()
			lease, err := runner.lock.Try(t.Context())
			require.NoError(t, err)
			isClaimed, err := runner.newExecution(plannedTick(tick), lease).claim(t.Context())
			assert.NoError(t, err)
			assert.NoError(t, lease.Release(t.Context()))
			return isClaimed
		}

		assert.True(t, claim(20), "the first tick")
		assert.False(t, claim(10), "an earlier tick")
		assert.False(t, claim(20), "the same tick again")
		assert.True(t, claim(30), "a later tick")

		lease, err := runner.lock.Try(t.Context())
		require.NoError(t, err)
		server.Del(runner.store.Keys("report").Lock)
		isClaimed, err := runner.newExecution(plannedTick(40), lease).claim(t.Context())
		assert.False(t, isClaimed, "a later tick without the lock")
		assert.ErrorIs(t, err, lockkeeper.ErrLost)
		_ = lease.Release(t.Context())
	})
}

func TestLeaderResignsIfItsRequestsFail(t *testing.T) {
	for _, failingScript := range []string{"join", "claim", "finish"} {
		for name, fault := range map[string]error{"rejected": errNoPermission, "lost": errConnReset} {
			runCase(t, failingScript+" is "+name, func(t *testing.T, server *fakeServer, runs *runLog) {
				report := Job{Name: "report", When: Every(10 * time.Second), Leader: true}
				a := newProcess(t, server, "a", noSkew, runs.track("a", report, noWork))
				a.conn.before = func(_ context.Context, script string) error {
					if script == failingScript && time.Since(clockStart) > 25*time.Second {
						return fault
					}
					return nil
				}

				a.start()
				time.Sleep(time.Second)
				defer startProcess(t, server, "b", noSkew, runs.track("b", report, noWork)).stop()
				sleepUntil(95 * time.Second)

				got := runs.drain()
				assertMatches(t, got, "^a 10s@10s, a 20s@20s, ")
				assertMatches(t, got, "b 1m20s@1m20s, b 1m30s@1m30s$")
				assert.LessOrEqual(t, strings.Count(got, "a 30s"), 1, "a must not repeat the tick", got)

				a.cancel() // stop would fail the test if Run has returned the fault
				<-a.done
				a.closeClient()
			})
		}
	}
}

func TestTickThatCrashesEveryLeaderIsAbandoned(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		const schedulers = 8 // more than maxLostRuns
		crashes := 0
		for i := range schedulers {
			var p *process
			job := Job{Name: "report", When: Every(time.Hour), Leader: true}
			job.Run = func(ctx context.Context, _ Tick) error {
				crashes++
				p.kill()
				return ctx.Err()
			}
			p = newProcess(t, server, fmt.Sprint(i), noSkew, job)

			p.start()
			sleepUntil(time.Hour + time.Duration(i+1)*time.Minute)
			if i == 0 {
				assert.True(t, p.dead.Load(), "the first leader must run the tick")
			}
			if p.dead.Load() {
				defer p.reap()
			} else {
				p.stop()
			}
		}

		assert.Equal(t, crashes, maxLostRuns)
	})
}

func TestTicksRunOnceDespiteLostRequestsAndReplies(t *testing.T) {
	startTimes := regexp.MustCompile(`@[^,]*`)
	for _, script := range []string{"claim", "finish", "join"} {
		runCaseForEachKind(t, script, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
			report := Job{Name: "report", When: Every(10 * time.Second), Leader: isLeader}
			a := newProcess(t, server, "a", noSkew, runs.track("a", report, noWork))
			a.conn.before = dropOneIn(5, script)
			a.conn.after = dropOneIn(4, script)

			defer a.start().stop()
			time.Sleep(65 * time.Second)

			ticks := startTimes.ReplaceAllString(runs.drain(), "")
			assert.Equal(t, ticks, "a 10s, a 20s, a 30s, a 40s, a 50s, a 1m0s")
			if got := history(t, a.scheduler, "report"); script != "finish" {
				assert.SliceEqual(t, got, slices.Repeat([]string{"a ok"}, 6))
			}
		})
	}
}

// dropOneIn returns a hook that fails the first of every n calls of a script.
func dropOneIn(n int64, failingScript string) connHook {
	var calls atomic.Int64
	return func(_ context.Context, script string) error {
		if script == failingScript && calls.Add(1)%n == 1 {
			return errConnReset
		}
		return nil
	}
}

func TestRunReturnsOnlyPermanentErrors(t *testing.T) {
	job := Job{Name: "report", When: Every(10 * time.Second), Run: doNothing}

	runCase(t, "missing permissions", func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, job)
		defer p.closeClient()
		p.conn.before = func(context.Context, string) error { return errNoPermission }

		assertReplyError(t, p.scheduler.Run(t.Context()))
	})

	runCase(t, "missing permissions on a standby", func(t *testing.T, server *fakeServer, _ *runLog) {
		leaderJob := job
		leaderJob.Leader = true
		defer startProcess(t, server, "leader", noSkew, leaderJob).stop()
		time.Sleep(time.Second)
		standby := newProcess(t, server, "standby", noSkew, leaderJob)
		defer standby.closeClient()
		standby.conn.before = func(_ context.Context, script string) error {
			if script == "join" {
				return errNoPermission
			}
			return nil
		}

		assertReplyError(t, standby.scheduler.Run(t.Context()))
	})

	runCase(t, "second call and closed client", func(t *testing.T, server *fakeServer, _ *runLog) {
		p := startProcess(t, server, "a", noSkew, job)
		time.Sleep(time.Second)
		assert.ErrorIs(t, p.scheduler.Run(t.Context()), errRunning)

		p.closeClient()
		assert.ErrorIs(t, <-p.done, lockkeeper.ErrClosed)
	})

	runCase(t, "outage is not permanent", func(t *testing.T, server *fakeServer, _ *runLog) {
		p := newProcess(t, server, "a", noSkew, job)
		defer p.closeClient()
		p.conn.before = func(context.Context, string) error { return errConnRefused }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()

		assert.ErrorIs(t, p.scheduler.Run(ctx), context.DeadlineExceeded)
	})
}

func assertReplyError(t *testing.T, err error) {
	t.Helper()
	if _, ok := errors.AsType[*lockkeeper.ReplyError](err); !ok {
		t.Errorf("got error %v, want a ReplyError", err)
	}
}

func TestSchedulersSharingClientRunEachTickOnce(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, runs *runLog, isLeader bool) {
		job := runs.track("x", Job{Name: "report", When: Every(10 * time.Second), Leader: isLeader}, time.Second)
		first := startProcess(t, server, "first", noSkew, job)
		defer first.stop()
		second, err := New(first.locks, Config{Name: testSchedule, Label: "second"}, job)
		require.NoError(t, err)

		ctx, cancel := context.WithTimeout(t.Context(), 35*time.Second)
		defer cancel()
		assert.ErrorIs(t, second.Run(ctx), context.DeadlineExceeded)

		runs.assertNew(t, "x 10s@10s, x 20s@20s, x 30s@30s")
	})
}

func TestInvalidArgumentsFailWithoutContactingRedis(t *testing.T) {
	server := newFakeServer()
	locks, err := lockkeeper.New(server, lockkeeper.Config{})
	require.NoError(t, err)
	defer locks.Close(t.Context())
	config := Config{Name: "a"}
	valid := Job{Name: "report", When: Every(time.Hour), Run: doNothing}

	// Both tables are keyed by the expected error.
	for want, invalid := range map[string]Config{
		`name ""`:      {},
		`name "a/b"`:   {Name: "a/b"},
		`name "a b"`:   {Name: "a b"},
		`label "x\ny"`: {Name: "a", Label: "x\ny"},
		"-1 runs":      {Name: "a", Runs: -1},
	} {
		t.Run(want, func(t *testing.T) {
			_, err := New(locks, invalid)
			assert.ErrorContains(t, err, want)
		})
	}
	for want, edit := range map[string]func(*Job){
		`job name "{x}"`: func(j *Job) { j.Name = "{x}" },
		"min hold -1ns":  func(j *Job) { j.MinHold = -1 },
		"max hold -1ns":  func(j *Job) { j.MaxHold = -1 },
		"jitter -1ns":    func(j *Job) { j.Jitter = -1 },
		"catch up 7":     func(j *Job) { j.CatchUp = 7 },

		`job "report": cron "0 0 31 2 *": never matches`: func(j *Job) { j.When = Cron("0 0 31 2 *", time.UTC) },
		"every 0s: must be at least 100ms":               func(j *Job) { j.When = Every(0) },
		"timeout -1ns: must not be negative":             func(j *Job) { j.Timeout = -1 },
		"must not be shorter than the timeout":           func(j *Job) { j.MaxHold, j.Timeout = 1, 2 },
	} {
		t.Run(want, func(t *testing.T) {
			invalid := valid
			edit(&invalid)
			_, err := New(locks, config, invalid)
			assert.ErrorContains(t, err, want)
		})
	}

	_, err = New(locks, config, Job{})
	assert.ErrorContains(t, err, "missing When")
	assert.ErrorContains(t, err, "missing Run", "New must report all problems together")
	_, err = New(locks, config, valid, valid)
	assert.ErrorContains(t, err, "duplicate job name")
	_, err = New(nil, config)
	assert.Error(t, err, "a nil client is invalid")

	scheduler, err := New(locks, config, valid)
	require.NoError(t, err)
	_, err = scheduler.Trigger(t.Context(), "other", Request{})
	assert.ErrorIs(t, err, ErrNoJob)
	_, err = scheduler.History(t.Context(), "report", 0)
	assert.Error(t, err, "a limit of 0 is invalid")

	assert.Equal(t, server.Requests(), 0)
}
