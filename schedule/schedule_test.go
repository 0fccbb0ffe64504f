package schedule

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const ten = 10 * time.Second

// The first process runs a tick, and no other does, though clocks differ by seconds.
func TestGuardedTickRunsOnce(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(ten)}
		fast := startProcess(t, server, "fast", 3*time.Second, l.job("fast", report, time.Second))
		right := startProcess(t, server, "right", 0, l.job("right", report, time.Second))
		slow := startProcess(t, server, "slow", -3*time.Second, l.job("slow", report, time.Second))
		time.Sleep(35 * time.Second)
		l.want(t, "fast 10s@7s, fast 20s@17s, fast 30s@27s")
		fast.stop()
		time.Sleep(20 * time.Second)
		l.want(t, "right 40s@40s, right 50s@50s")
		right.stop()
		time.Sleep(20 * time.Second)
		l.want(t, "slow 1m0s@1m3s, slow 1m10s@1m13s")
		slow.stop()
	})
}

// The leader's ticks continue: within the TTL and a second after a crash, at once after a stop.
func TestLeaderTakeover(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(time.Second), Leader: true}
		a := startProcess(t, server, "a", 0, l.job("a", report, 0))
		time.Sleep(time.Second / 2)
		b := startProcess(t, server, "b", 0, l.job("b", report, 0))
		time.Sleep(2 * time.Second)
		l.want(t, "a 1s@1s, a 2s@2s")
		time.Sleep(time.Second / 4)
		a.kill()
		time.Sleep(11 * time.Second)
		if got := l.take(); !strings.HasPrefix(got, "b ") || strings.Contains(got, "a ") {
			t.Errorf("after a crash: %s", got)
		}
		c := startProcess(t, server, "c", 0, l.job("c", report, 0))
		time.Sleep(time.Second)
		l.take()
		b.cancel()
		stopped := time.Now()
		for l.take() == "" { // the tick after the stop
			time.Sleep(time.Millisecond)
		}
		holder, err := c.s.Status(t.Context())
		if err != nil || holder.Jobs[0].Holder == nil || holder.Jobs[0].Holder.Who != "c" || holder.Jobs[0].Holder.Since.Sub(stopped) > 100*time.Millisecond {
			t.Errorf("after a stop: %+v, %v", holder, err)
		}
		b.stop()
		c.stop()
		a.bury()
	})
}

// A takeover loses no tick, not even one that no process has begun, or whose run was not finished.
func TestLeaderFinishesWhatWasBegun(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: true}
		a := startProcess(t, server, "a", 0, l.job("a", report, ten))
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", 0, l.job("b", report, ten))
		time.Sleep(57 * time.Second)
		a.kill() // before the first tick
		time.Sleep(20 * time.Second)
		c := startProcess(t, server, "c", 0, l.job("c", report, ten))
		time.Sleep(45 * time.Second)
		b.kill() // during the second tick
		time.Sleep(50 * time.Second)
		d := startProcess(t, server, "d", 0, l.job("d", report, ten))
		time.Sleep(9 * time.Second)
		c.stop() // during the third tick
		time.Sleep(time.Minute - time.Second)
		got := l.take()
		if !strings.HasPrefix(got, "b 1m0s@1m") || !strings.Contains(got, ", b 2m0s@2m0s, c 2m0s@2m") || !strings.Contains(got, ", c 3m0s@3m0s, d 3m0s@3m") || !strings.HasSuffix(got, ", d 4m0s@4m0s") {
			t.Errorf("got %s", got)
		}
		got, want := history(t, d.s, "report"), "b ok, b lost, c ok, c stopped (context canceled), d ok"
		assert.Equal(t, got, want)
		d.stop()
		a.bury()
		b.bury()
	})
}

// Ticks that came while no process lived become one run, or none.
func TestCatchUp(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			jobs := func(who string) []Job {
				return []Job{
					l.job(who+" one", Job{Name: "one", When: Every(ten), Leader: leader}, 0),
					l.job(who+" none", Job{Name: "none", When: Cron("* * * * *", time.UTC), Leader: leader, CatchUp: CatchUpNone}, 0),
				}
			}
			a := startProcess(t, server, "a", 0, jobs("a")...)
			time.Sleep(65 * time.Second)
			a.stop()
			if got := l.take(); !strings.HasPrefix(got, "a one 10s@10s, a one 20s@20s, a one 30s@30s, a one 40s@40s, a one 50s@50s, a ") || !strings.Contains(got, "a none 1m0s@1m0s") {
				t.Errorf("at first: %s", got)
			}
			time.Sleep(10 * time.Minute)
			b := startProcess(t, server, "b", 0, jobs("b")...)
			time.Sleep(7 * time.Second)
			l.want(t, "b one 11m0s@11m5s, b one 11m10s@11m10s")
			time.Sleep(50 * time.Second)
			l.take()
			b.stop()
		})
	}
}

// A run that lasts beyond the next tick never overlaps with another run, and the job does not lag behind.
func TestNoOverlap(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			report := Job{Name: "report", When: Every(ten), Leader: leader}
			a := startProcess(t, server, "a", 0, l.job("x", report, 34*time.Second))
			b := startProcess(t, server, "b", 0, l.job("x", report, 34*time.Second))
			time.Sleep(90 * time.Second)
			l.want(t, "x 10s@10s, x 40s@44s, x 1m10s@1m18s")
			a.stop()
			b.stop()
		})
	}
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) { // without catching up, the job waits for the next tick
		report := Job{Name: "report", When: Every(ten), CatchUp: CatchUpNone}
		a := startProcess(t, server, "a", 0, l.job("x", report, 17*time.Second))
		b := startProcess(t, server, "b", 0, l.job("x", report, 17*time.Second))
		time.Sleep(72 * time.Second)
		l.want(t, "x 10s@10s, x 30s@30s, x 50s@50s, x 1m10s@1m10s")
		a.stop()
		b.stop()
	})
}

func TestMinHold(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(ten), MinHold: 25 * time.Second}
		a := startProcess(t, server, "a", 0, l.job("a", report, 0))
		b := startProcess(t, server, "b", 0, l.job("a", report, 0))
		time.Sleep(50 * time.Second)
		a.stop()
		time.Sleep(15 * time.Second)
		_, err := b.s.Trigger(t.Context(), "report", Request{})
		require.NoError(t, err)
		time.Sleep(25 * time.Second)
		l.want(t, "a 10s@10s, a 30s@35s, a 1m0s@1m0s, a !1m5s@1m25s")
		b.stop()
	})
}

// A hanging run loses the job. Its process no longer runs the job, but the others do.
func TestMaxHold(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			release := make(chan struct{})
			cause := make(chan error, 1)
			hanging := Job{Name: "report", When: Every(time.Minute), Leader: leader, MaxHold: 30 * time.Second, Run: func(ctx context.Context, _ Tick) error {
				<-ctx.Done()
				cause <- context.Cause(ctx)
				<-release
				return nil
			}}
			a := startProcess(t, server, "a", 0, hanging)
			time.Sleep(time.Second)
			b := startProcess(t, server, "b", -time.Second, l.job("b", Job{Name: "report", When: Every(time.Minute), Leader: leader, MaxHold: 30 * time.Second}, 0))
			time.Sleep(3*time.Minute + ten)
			l.want(t, "b 2m0s@2m1s, b 3m0s@3m1s")
			assert.ErrorIs(t, <-cause, errMaxHold)
			got, want := history(t, b.s, "report"), "a hanging (schedule: the run does not return), b ok, b ok"
			assert.Equal(t, got, want)
			close(release)
			a.stop()
			b.stop()
		})
	}
}

// The outcome of a run is in the history, and no run disturbs the others.
func TestOutcomes(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		var cause error
		bodies := []func(ctx context.Context) error{
			func(context.Context) error { return nil },
			func(context.Context) error { return errors.New("no disk\nleft \xff") },
			func(context.Context) error { panic("oh") },
			func(context.Context) error { runtime.Goexit(); return nil },
			func(ctx context.Context) error { <-ctx.Done(); cause = context.Cause(ctx); return ctx.Err() },
			func(context.Context) error { return errors.New(strings.Repeat("ä", 2000)) },
			func(ctx context.Context) error { return sleep(ctx, time.Hour) },
		}
		n := 0
		job := Job{Name: "report", When: Every(ten), Timeout: 3 * time.Second, Run: func(ctx context.Context, _ Tick) error {
			n++
			if n == len(bodies) {
				return sleep(ctx, 2*time.Second)
			}
			return bodies[n-1](ctx)
		}}
		a := startProcess(t, server, "a", 0, job)
		time.Sleep(71 * time.Second)
		a.stop()
		ask := newProcess(t, server, "b", 0, job)
		long := strings.Repeat("ä", 500) + " ..."
		want := "a ok, a failed (no disk\nleft \uFFFD), a failed (panic: oh), a failed (schedule: Run has ended its goroutine), " +
			"a timeout (context deadline exceeded), a failed (" + long + "), a stopped (context canceled)"
		assert.Equal(t, history(t, ask.s, "report"), want)
		assert.ErrorIs(t, cause, errTimeout)
		runs, err := ask.s.History(t.Context(), "report", 1)
		require.NoError(t, err)
		require.Len(t, runs, 1)
		r := runs[0]
		assert.Equal(t, r.Job, "report")
		assert.Equal(t, r.Scheduled, l.start.Add(70*time.Second).UTC())
		assert.Equal(t, r.Started, r.Scheduled)
		assert.Equal(t, r.Ended.Sub(r.Started), time.Second)
		assert.NotEqual(t, r.Fence, 0)
		assert.False(t, r.Triggered)
	})
}

// The history keeps at most Config.Runs runs.
func TestHistoryIsBounded(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Second)}, 0))
		time.Sleep(150 * time.Second)
		if runs, err := a.s.History(t.Context(), "report", 1000); err != nil || len(runs) != 100 || !runs[0].Started.After(runs[99].Started) {
			t.Errorf("%d runs, %v", len(runs), err)
		}
		a.stop()
	})
}

func TestTriggerPauseResume(t *testing.T) {
	for _, leader := range []bool{false, true} {
		for _, deaf := range []bool{false, true} { // deaf: no process may subscribe
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
				report := Job{Name: "report", When: Every(time.Minute), Leader: leader}
				var all []*process
				for range 3 {
					p := newProcess(t, server, "x", 0, l.job("x", report, time.Second))
					if deaf {
						p.conn.listening = func(ctx context.Context) (context.Context, context.CancelFunc) {
							ctx, cancel := context.WithCancel(ctx)
							cancel()
							return ctx, cancel
						}
					}
					all = append(all, p.start())
				}
				time.Sleep(65 * time.Second)
				l.want(t, "x 1m0s@1m0s")
				s := all[1].s
				do := func(err error) {
					t.Helper()
					require.NoError(t, err)
				}
				lag := 10 * time.Millisecond
				if deaf {
					lag += pollInterval
				}
				asked, err := s.Trigger(t.Context(), "report", Request{By: "ann", Reason: "now"})
				do(err)
				assert.Equal(t, asked, l.start.Add(65*time.Second).UTC())
				time.Sleep(lag)
				if got := l.take(); !strings.HasPrefix(got, "x !1m5s@1m") {
					t.Errorf("triggered: %s", got)
				}
				time.Sleep(15*time.Second - lag)
				do(s.Pause(t.Context(), "report", Pause{By: "ben", Reason: "migration"}))
				time.Sleep(lag)
				st, err := s.Status(t.Context())
				do(err)
				p := st.Jobs[0].Paused
				require.NotEqual(t, p, nil)
				assert.Equal(t, p.By, "ben")
				assert.Equal(t, p.Reason, "migration")
				assert.True(t, st.Jobs[0].Next.IsZero())
				time.Sleep(105*time.Second - lag)
				l.want(t, "")
				_, err = s.Trigger(t.Context(), "report", Request{})
				do(err)
				time.Sleep(10 * time.Second)
				if got := l.take(); !strings.HasPrefix(got, "x !3m5s@3m") {
					t.Errorf("triggered while it is paused: %s", got)
				}
				do(s.Resume(t.Context(), "report"))
				do(s.Resume(t.Context(), "report"))
				time.Sleep(50 * time.Second)
				l.want(t, "x 4m0s@4m0s")
				for _, p := range all {
					p.stop()
				}
			})
		}
	}
}

func TestStatus(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		logs := &aLog{}
		jobs := func(d string) []Job {
			return []Job{
				l.job("x", Job{Name: "report", When: Every(time.Minute), Leader: true, Detail: d}, ten),
				l.job("x", Job{Name: "clean", When: Cron("30 2 * * *", time.UTC)}, 0),
			}
		}
		a := startProcess(t, server, "a", 2*time.Second, jobs("v1")...)
		time.Sleep(time.Second)
		b := newProcess(t, server, "b", 0, jobs("v2")...)
		b.s.cfg.Logger = logs.logger()
		b.start()
		time.Sleep(65 * time.Second)
		st, err := b.s.Status(t.Context())
		require.NoError(t, err)
		m := st.Members
		assert.Equal(t, st.Schedule, testSchedule)
		assert.True(t, st.Differs)
		require.Len(t, m, 2)
		assert.Equal(t, m[0].Label, "a")
		assert.Equal(t, m[0].Ahead, 2*time.Second)
		assert.Equal(t, m[1].Ahead, 0)
		assert.True(t, m[0].Differs)
		assert.False(t, m[1].Differs)
		report, clean := st.Jobs[0], st.Jobs[1]
		require.NotEqual(t, report.Holder, nil)
		assert.Equal(t, report.Holder.Who, "a")
		require.NotEqual(t, report.Running, nil)
		assert.Equal(t, report.Running.Who, "a")
		assert.Equal(t, report.Interrupted, nil)
		assert.Equal(t, report.Latest, nil)
		assert.Equal(t, report.Next, l.start.Add(time.Minute).UTC())
		assert.Equal(t, clean.Next, l.start.Add(150*time.Minute).UTC())
		assert.Equal(t, clean.When, "cron 30 2 * * * UTC")
		assert.Equal(t, clean.Holder, nil)
		assert.Contains(t, logs.String(), "other schedulers have different jobs or settings")
		assert.Equal(t, strings.Count(logs.String(), "different jobs"), 1)
		a.kill()
		time.Sleep(6 * time.Second)
		st, _ = b.s.Status(t.Context())
		assert.Len(t, st.Members, 2, "after a crash", st)
		time.Sleep(40 * time.Second)
		st, _ = b.s.Status(t.Context())
		if len(st.Members) != 1 || st.Differs || st.Jobs[0].Latest == nil || st.Jobs[0].Latest.Who != "b" {
			t.Errorf("after a while: %+v", st)
		}
		b.stop()
		a.bury()
		ask := newProcess(t, server, "c", 0)
		if st, err := ask.s.Status(t.Context()); err != nil || len(st.Members) != 0 || st.Differs || len(st.Jobs) != 0 {
			t.Errorf("after the end: %+v, %v", st, err)
		}
	})
}

// After a server has lost its data, the processes report to it at once.
func TestMembersComeBack(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a := newProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Hour)}, 0))
		cuts := make(chan context.CancelFunc, 2)
		a.conn.listening = func(ctx context.Context) (context.Context, context.CancelFunc) {
			ctx, cancel := context.WithCancel(ctx)
			cuts <- cancel
			return ctx, cancel
		}
		a.start()
		time.Sleep(time.Second)
		server.do(t, "HDEL", "lockkeeper:schedule:{nightly}:members", a.s.id)
		(<-cuts)()
		time.Sleep(time.Second)
		st, err := a.s.Status(t.Context())
		assert.NoError(t, err)
		assert.Len(t, st.Members, 1)
		a.stop()
	})
}

// Status never shows the run of a dead process as running, whichever process leads.
func TestInterrupted(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(time.Minute), Leader: true, CatchUp: CatchUpNone}
		a := startProcess(t, server, "a", 0, l.job("a", report, 30*time.Second))
		time.Sleep(time.Second)
		b := startProcess(t, server, "b", 0, l.job("b", report, 0))
		time.Sleep(64 * time.Second)
		a.kill()
		time.Sleep(15 * time.Second)
		st, err := b.s.Status(t.Context())
		require.NoError(t, err)
		j := st.Jobs[0]
		assert.Equal(t, j.Running, nil)
		require.NotEqual(t, j.Interrupted, nil)
		assert.Equal(t, j.Interrupted.Who, "a")
		require.NotEqual(t, j.Holder, nil)
		assert.Equal(t, j.Holder.Who, "b")
		assert.Equal(t, j.Latest, nil)
		time.Sleep(time.Minute)
		l.want(t, "a 1m0s@1m0s, b 2m0s@2m0s")
		got, want := history(t, b.s, "report"), "a lost, b ok"
		assert.Equal(t, got, want)
		b.stop()
		a.bury()
	})
}

// A machine whose clock is far ahead neither runs ticks too early, nor uses them up.
func TestClockFarAhead(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(time.Minute)}
		a := newProcess(t, server, "a", 24*time.Hour, l.job("a", report, 0))
		logs, claims := &aLog{}, 0
		a.s.cfg.Logger = logs.logger()
		a.conn.before = func(_ context.Context, name string) error {
			if name == "claim" {
				claims++
			}
			return nil
		}
		a.start()
		b := startProcess(t, server, "b", -3*time.Second, l.job("b", report, 0))
		time.Sleep(10 * time.Minute)
		if claims > 30 {
			t.Errorf("%d claims in ten minutes", claims)
		}
		assert.Contains(t, logs.String(), "clock skew")
		assert.Equal(t, strings.Count(logs.String(), "clock"), 1)
		for _, line := range strings.Split(l.take(), ", ") {
			part := strings.Split(strings.Fields(line)[1], "@")
			scheduled, _ := time.ParseDuration(part[0])
			at, _ := time.ParseDuration(part[1])
			assert.GreaterOrEqual(t, at, scheduled-maxEarly-time.Second, scheduled)
			assert.LessOrEqual(t, at, scheduled+3*time.Second, scheduled)
		}
		a.stop()
		b.stop()
	})
}

// A new job, or one with a new When, has nothing to catch up.
func TestNewTicksAreNotCaughtUp(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		time.Sleep(10 * time.Minute)
		a := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Cron("0 * * * *", time.UTC)}, 0))
		time.Sleep(90 * time.Minute)
		a.stop()
		l.want(t, "a 1h0m0s@1h0m0s")
		b := startProcess(t, server, "b", 0, l.job("b", Job{Name: "report", When: Cron("30 * * * *", time.UTC)}, 0))
		time.Sleep(time.Hour)
		l.want(t, "b 2h30m0s@2h30m0s")
		b.stop()
	})
}

// A job raises its fence during a run because its database has seen a larger one. It remains the same
// run.
func TestFenceIsRaised(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			report := l.job("a", Job{Name: "report", When: Every(ten), Leader: leader}, time.Second)
			work := report.Run
			report.Run = func(ctx context.Context, tick Tick) error {
				if err := tick.Lease.RaiseFence(ctx, tick.Lease.Fence()+1_000_000_000); err != nil {
					return err
				}
				return work(ctx, tick)
			}
			a := startProcess(t, server, "a", 0, report)
			time.Sleep(20*time.Second + time.Second/2)
			st, err := a.s.Status(t.Context())
			require.NoError(t, err, leader)
			require.NotEqual(t, st.Jobs[0].Running, nil, leader)
			assert.Equal(t, st.Jobs[0].Interrupted, nil, leader)
			time.Sleep(14 * time.Second)
			l.want(t, "a 10s@10s, a 20s@20s, a 30s@30s")
			got, want := history(t, a.s, "report"), "a ok, a ok, a ok"
			assert.Equal(t, got, want, leader)
			a.stop()
		})
	}
}

// Whatever a process believes, the server gives a tick out once, in order, and only to the holder of the
// lock.
func TestClaim(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		p := newProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(ten)}, 0))
		r := p.s.jobs()[0]
		claim := func(number int64) string {
			t.Helper()
			lease, err := r.lock.Try(t.Context())
			require.NoError(t, err)
			ok, err := r.claim(t.Context(), lease, tickWork(number))
			if err := errors.Join(err, lease.Release(t.Context())); err != nil {
				return err.Error()
			}
			return fmt.Sprint(ok)
		}
		got := []string{claim(20), claim(10), claim(20), claim(30)}
		if got, want := strings.Join(got, " "), "true false false true"; got != want {
			t.Errorf("got %s, want %s", got, want)
		}
		lease, err := r.lock.Try(t.Context())
		require.NoError(t, err)
		server.Del(r.store.Keys(r.Name).Lock)
		if ok, err := r.claim(t.Context(), lease, tickWork(40)); ok || !errors.Is(err, lockkeeper.ErrLost) {
			t.Errorf("without the lock: %t, %v", ok, err)
		}
		_ = lease.Release(t.Context())
		_ = p.locks.Close(t.Context())
	})
}

// A leader resigns if Redis refuses its requests or does not answer, and another process does the work.
func TestLeaderResigns(t *testing.T) {
	for _, refused := range []string{"join", "claim", "finish"} {
		for _, why := range []error{lockkeeper.NewReplyError("NOPERM no"), errors.New("the connection broke")} {
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
				report := Job{Name: "report", When: Every(ten), Leader: true}
				a := newProcess(t, server, "a", 0, l.job("a", report, 0))
				a.conn.before = func(_ context.Context, name string) error {
					if name == refused && time.Since(l.start) > 25*time.Second {
						return why
					}
					return nil
				}
				a.start()
				time.Sleep(time.Second)
				b := startProcess(t, server, "b", 0, l.job("b", report, 0))
				time.Sleep(94 * time.Second)
				got := l.take()
				if !strings.HasPrefix(got, "a 10s@10s, a 20s@20s, ") || !strings.HasSuffix(got, "b 1m20s@1m20s, b 1m30s@1m30s") {
					t.Errorf("%s, %v: got %s", refused, why, got)
				}
				if n := strings.Count(got, "a 30s"); n > 1 {
					t.Errorf("%s, %v: the tick was run %d times by one process", refused, why, n)
				}
				a.cancel()
				<-a.done
				_ = a.locks.Close(t.Context())
				b.stop()
			})
		}
	}
}

// A leader's tick that kills every process is given up in the end.
func TestDeadlyTick(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		n := 0
		for i := range 8 {
			var p *process
			p = newProcess(t, server, fmt.Sprint(i), 0, Job{Name: "report", When: Every(time.Hour), Leader: true, Run: func(ctx context.Context, _ Tick) error {
				n++
				p.kill()
				return ctx.Err()
			}})
			if i == 0 {
				defer p.start().bury()
				time.Sleep(time.Hour + time.Minute)
				continue
			}
			p.start()
			time.Sleep(time.Minute)
			if p.dead.Load() {
				defer p.bury()
			} else {
				p.stop()
			}
		}
		assert.Equal(t, n, maxLostRuns)
	})
}

// A lost request or a lost reply changes nothing.
func TestLostRequests(t *testing.T) {
	for _, leader := range []bool{false, true} {
		for _, lost := range []string{"claim", "finish", "join"} {
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
				report := Job{Name: "report", When: Every(ten), Leader: leader}
				a := newProcess(t, server, "a", 0, l.job("a", report, 0))
				fail := func(every int64) func(context.Context, string) error {
					var n atomic.Int64
					return func(_ context.Context, name string) error {
						if name != lost {
							return nil
						}
						if n.Add(1)%every == 1 {
							return errors.New("the connection broke")
						}
						return nil
					}
				}
				a.conn.before, a.conn.after = fail(5), fail(4)
				a.start()
				time.Sleep(65 * time.Second)
				var got []string
				for _, line := range strings.Split(l.take(), ", ") {
					got = append(got, strings.Split(line, "@")[0])
				}
				if got, want := strings.Join(got, ", "), "a 10s, a 20s, a 30s, a 40s, a 50s, a 1m0s"; got != want {
					t.Errorf("%s, leader %t: got %s", lost, leader, got)
				}
				if got, want := history(t, a.s, "report"), "a ok, a ok, a ok, a ok, a ok, a ok"; lost != "finish" && got != want {
					t.Errorf("%s, leader %t: history %s", lost, leader, got)
				}
				a.stop()
			})
		}
	}
}

// Run returns only errors that waiting can't mend.
func TestRunEnds(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		job := l.job("a", Job{Name: "report", When: Every(ten)}, 0)
		refused := newProcess(t, server, "a", 0, job)
		refused.conn.before = func(context.Context, string) error { return lockkeeper.NewReplyError("NOPERM no") }
		var reply *lockkeeper.ReplyError
		err := refused.s.Run(t.Context())
		assert.True(t, errors.As(err, &reply), err)
		_ = refused.locks.Close(t.Context())

		led := l.job("a", Job{Name: "led", When: Every(ten), Leader: true}, 0)
		leader := startProcess(t, server, "leader", 0, led)
		time.Sleep(time.Second)
		standby := newProcess(t, server, "standby", 0, led)
		standby.conn.before = func(_ context.Context, name string) error {
			if name == "join" {
				return lockkeeper.NewReplyError("NOPERM no")
			}
			return nil
		}
		err = standby.s.Run(t.Context())
		assert.True(t, errors.As(err, &reply), "a standby is refused", err)
		_ = standby.locks.Close(t.Context())
		leader.stop()

		p := startProcess(t, server, "b", 0, job)
		time.Sleep(time.Second)
		assert.ErrorIs(t, p.s.Run(t.Context()), errRunning, "a second Run")
		_ = p.locks.Close(t.Context())
		assert.ErrorIs(t, <-p.done, lockkeeper.ErrClosed)

		down := newProcess(t, server, "c", 0, job)
		down.conn.before = func(context.Context, string) error { return errors.New("connection refused") }
		ctx, cancel := context.WithTimeout(t.Context(), time.Hour)
		defer cancel()
		assert.ErrorIs(t, down.s.Run(ctx), context.DeadlineExceeded)
		_ = down.locks.Close(t.Context())
	})
}

// Two schedulers of one client share the job as two processes do.
func TestTwoInOneProcess(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			report := l.job("x", Job{Name: "report", When: Every(ten), Leader: leader}, time.Second)
			a := startProcess(t, server, "a", 0, report)
			second, err := New(a.locks, Config{Name: testSchedule, Label: "second"}, report)
			require.NoError(t, err)
			ctx, cancel := context.WithCancel(t.Context())
			done := make(chan error)
			go func() { done <- second.Run(ctx) }()
			time.Sleep(35 * time.Second)
			l.want(t, "x 10s@10s, x 20s@20s, x 30s@30s")
			cancel()
			<-done
			a.stop()
		})
	}
}

// New returns all mistakes at once, before it sends anything.
func TestNewChecks(t *testing.T) {
	server := newFakeServer()
	locks, err := lockkeeper.New(server, lockkeeper.Config{})
	require.NoError(t, err)
	defer locks.Close(t.Context())
	good := Job{Name: "report", When: Every(time.Hour), Run: func(context.Context, Tick) error { return nil }}
	with := func(change func(*Job)) Job {
		j := good
		change(&j)
		return j
	}
	for _, tt := range []struct {
		cfg  Config
		jobs []Job
		want string
	}{
		{Config{}, nil, `name ""`},
		{Config{Name: "a/b"}, nil, `name "a/b"`},
		{Config{Name: "a b"}, nil, `name "a b"`},
		{Config{Name: "a", Label: "x\ny"}, nil, `label "x\ny"`},
		{Config{Name: "a", Runs: -1}, nil, "-1 runs"},
		{Config{Name: "a"}, []Job{{}}, "missing When"},
		{Config{Name: "a"}, []Job{{}}, "missing Run"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.Name = "{x}" })}, `job name "{x}"`},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.When = Cron("0 0 31 2 *", time.UTC) })}, `job "report": cron "0 0 31 2 *": never matches`},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.When = Every(0) })}, "every 0s: must be at least 100ms"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.Timeout = -1 })}, "timeout -1ns: must not be negative"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.MinHold = -1 })}, "min hold -1ns"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.MaxHold = -1 })}, "max hold -1ns"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.Jitter = -1 })}, "jitter -1ns"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.MaxHold, j.Timeout = 1, 2 })}, "must not be shorter than the timeout"},
		{Config{Name: "a"}, []Job{with(func(j *Job) { j.CatchUp = 7 })}, "catch up 7"},
		{Config{Name: "a"}, []Job{good, good}, "duplicate job name"},
	} {
		_, err := New(locks, tt.cfg, tt.jobs...)
		assert.ErrorContains(t, err, tt.want, tt.cfg)
	}
	if _, err := New(nil, Config{Name: "a"}); err == nil {
		t.Error("a nil client is accepted")
	}
	s, err := New(locks, Config{Name: "a"}, good)
	require.NoError(t, err)
	_, err = s.Trigger(t.Context(), "other", Request{})
	assert.ErrorIs(t, err, ErrNoJob)
	_, err = s.History(t.Context(), "report", 0)
	assert.Error(t, err, "a history of no runs is accepted")
	assert.Equal(t, server.Requests(), 0)
}

// History reads a long history in several requests, and returns all of it.
func TestLongHistory(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		p := newProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Hour)}, 0))
		defer func() { _ = p.locks.Close(t.Context()) }()
		const kept = 2*historyPageSize + 100
		key := p.s.jobs()[0].store.Keys(p.s.jobs()[0].Name).Runs
		for i := range kept {
			server.do(t, "LPUSH", key, fmt.Sprintf("%d tick 1000 5 6 ok a", i+1))
		}
		server.do(t, "PEXPIRE", key, "60000")
		for _, n := range []int{1, historyPageSize, historyPageSize + 1, kept, 10 * kept} {
			runs, err := p.s.History(t.Context(), "report", n)
			require.NoError(t, err)
			require.Len(t, runs, min(n, kept))
			for i, run := range runs {
				if run.Fence != lockkeeper.Fence(kept-i) {
					t.Fatalf("run %d has the fence %d, want %d", i, run.Fence, kept-i)
				}
			}
		}
	})
}
