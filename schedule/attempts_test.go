package schedule

import (
	"context"
	"errors"
	"fmt"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// failing returns a job that fails so many times, and then takes a second each time. ended returns the
// calls of Ended.
func failing(l *logbook, who string, j Job, times int64) (job Job, ended func() string) {
	job = l.job(who, j, time.Second)
	work, left, heard := job.Run, &atomic.Int64{}, &atomic.Pointer[string]{}
	left.Store(times)
	job.Run = func(ctx context.Context, t Tick) error {
		if err := work(ctx, t); err != nil || left.Add(-1) < 0 {
			return err
		}
		return errors.New("no disk")
	}
	job.Ended = func(t Tick, o Outcome, err error) {
		text := fmt.Sprintf("%s after %d: %v", o, t.Attempt, err)
		if before := heard.Load(); before != nil {
			text = *before + ", " + text
		}
		heard.Store(&text)
	}
	return job, func() string {
		if text := heard.Swap(nil); text != nil {
			return *text
		}
		return ""
	}
}

// The same process repeats a failed run. Meanwhile no other process begins that tick or the next one.
func TestRetries(t *testing.T) {
	for _, leader := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			report := Job{Name: "report", When: Every(time.Minute), Leader: leader, Retries: 2, RetryPause: 40 * time.Second, MinHold: 50 * time.Second}
			job, ended := failing(l, "a", report, 5)
			a := startProcess(t, server, "a", 0, job)
			time.Sleep(time.Second)
			b := startProcess(t, server, "b", -time.Second, l.job("b", report, time.Second))
			time.Sleep(69 * time.Second)
			st, err := b.s.Status(t.Context())
			if j := st.Jobs[0]; err != nil || !j.IsRepeated() || !j.Retry.Equal(l.start.Add(101*time.Second)) || j.Running != nil || j.Latest.Error != "attempt 1 of 3: no disk" {
				t.Errorf("leader %t: in the pause: %+v, %v", leader, j, err)
			}
			time.Sleep(31*time.Second + time.Second/2)
			st, err = b.s.Status(t.Context())
			require.NoError(t, err, leader)
			assert.True(t, st.Jobs[0].IsRepeated(), leader)
			assert.True(t, st.Jobs[0].Retry.IsZero(), leader)
			assert.NotEqual(t, st.Jobs[0].Running, nil, leader)
			time.Sleep(42 * time.Second) // the third attempt has just ended, and MinHold delays the missed tick
			if got, want := ended(), "failed after 3: attempt 3 of 3: no disk"; got != want {
				t.Errorf("leader %t: Ended has heard %q, want %q", leader, got, want)
			}
			st, err = b.s.Status(t.Context())
			require.NoError(t, err, leader)
			assert.False(t, st.Jobs[0].IsRepeated(), leader)
			a.stop()
			b.stop()
			l.want(t, "a 1m0s@1m0s, a 1m0s@1m41s, a 1m0s@2m22s")
		})
	}
}

// An event comes in the pause before an attempt. A run begins at 1m, and fails 1 s later; the next
// attempt is due at 6m1s.
func TestRetryPause(t *testing.T) {
	none := func(*testing.T, *process) {}
	request := func(t *testing.T, a *process) {
		_, err := a.s.Trigger(t.Context(), "report", Request{})
		assert.NoError(t, err)
	}
	for _, tt := range []struct {
		name        string
		at2m        func(t *testing.T, a *process)
		leader      bool
		want, ended string
		retries     int // so many attempts fail
	}{
		{"nothing", none, false, "a 1m0s@1m0s, a 1m0s@6m1s", "ok after 2: done in attempt 2 of 2", 1},
		{"a stop", func(_ *testing.T, a *process) { a.stop() }, false, "a 1m0s@1m0s", "stopped after 1: attempt 1 of 2: no disk", 1},
		{"a stop of the leader", func(_ *testing.T, a *process) { a.stop() }, true, "a 1m0s@1m0s, b 1m0s@2m0s", "stopped after 1: attempt 1 of 2: no disk", 1},
		{"a crash", func(_ *testing.T, a *process) { a.kill() }, false, "a 1m0s@1m0s", "", 1},
		{"a crash of the leader", func(_ *testing.T, a *process) { a.kill() }, true, "a 1m0s@1m0s, b 1m0s@2m10s", "", 1},
		{"a pause of the job", func(t *testing.T, a *process) {
			assert.NoError(t, a.s.Pause(t.Context(), "report", Pause{}))
		}, true, "a 1m0s@1m0s", "failed after 1: attempt 1 of 2: no disk", 1},
		{"a pause that is over", func(t *testing.T, a *process) {
			err := errors.Join(a.s.Pause(t.Context(), "report", Pause{}), a.s.Resume(t.Context(), "report"))
			assert.NoError(t, err)
		}, false, "a 1m0s@1m0s, a 1m0s@6m1s", "ok after 2: done in attempt 2 of 2", 1},
		{"a request", request, true, "a 1m0s@1m0s, a 1m0s@2m0s, a !2m0s@2m1s", "ok after 2: done in attempt 2 of 2, ok after 1: <nil>", 1},
		{"a request before several attempts", request, true, "a 1m0s@1m0s, a 1m0s@2m0s, a 1m0s@7m1s, a !2m0s@7m2s", "ok after 3: done in attempt 3 of 3, ok after 1: <nil>", 2},
		{"two requests", func(t *testing.T, a *process) {
			request(t, a)
			time.Sleep(time.Minute)
			request(t, a)
		}, true, "a 1m0s@1m0s, a 1m0s@2m0s, a 1m0s@3m0s, a 1m0s@8m1s, a !3m0s@8m2s", "ok after 4: done in attempt 4 of 4, ok after 1: <nil>", 3},
	} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			report := Job{Name: "report", When: Cron("1 0 * * *", time.UTC), Leader: tt.leader, Retries: tt.retries, RetryPause: 5 * time.Minute}
			job, ended := failing(l, "a", report, int64(tt.retries))
			a := startProcess(t, server, "a", 0, job)
			time.Sleep(time.Second)
			b := startProcess(t, server, "b", -time.Second, l.job("b", report, time.Second))
			time.Sleep(2*time.Minute - time.Second)
			tt.at2m(t, a)
			time.Sleep(8 * time.Minute)
			assert.Equal(t, l.take(), tt.want, tt.name)
			if got := ended(); got != tt.ended && !a.dead.Load() { // the goroutines of a dead process see a stop
				t.Errorf("%s: Ended has heard %q, want %q", tt.name, got, tt.ended)
			}
			b.stop()
			if a.dead.Load() {
				a.bury()
			} else if a.s.running.Load() {
				a.stop()
			}
		})
	}
}

// A success has no error, also after a failed attempt.
func TestLogOfRetries(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		job, _ := failing(l, "a", Job{Name: "report", When: Every(time.Minute), Retries: 1}, 1)
		a, log := newProcess(t, server, "a", 0, job), &aLog{}
		a.s.cfg.Logger = log.logger()
		a.start()
		time.Sleep(90 * time.Second)
		a.stop()
		for _, want := range []string{`outcome=failed error="attempt 1 of 2: no disk"`, `outcome=ok note="done in attempt 2 of 2"`} {
			assert.Contains(t, log.String(), want, log)
		}
	})
}

// Each attempt has the whole timeout.
func TestRetryAfterTimeout(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		job := l.job("a", Job{Name: "report", When: Every(time.Minute), Timeout: 10 * time.Second, Retries: 1}, time.Hour)
		a := startProcess(t, server, "a", 0, job)
		time.Sleep(90 * time.Second)
		l.want(t, "a 1m0s@1m0s, a 1m0s@1m10s")
		got, want := history(t, a.s, "report"), "a timeout (attempt 1 of 2: schedule: the timeout of the run has passed), a timeout (attempt 2 of 2: schedule: the timeout of the run has passed)"
		assert.Equal(t, got, want)
		a.stop()
	})
}

// Other processes always see that a run is repeated, even when its process has a new fence but no new run
// yet.
func TestRetryHasNoGap(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		report := Job{Name: "report", When: Every(time.Minute), Retries: 1}
		job, _ := failing(l, "a", report, 1)
		a, ask := newProcess(t, server, "a", 0, job), newProcess(t, server, "ask", 0, job)
		alive, seen := a.conn.before, make(chan bool, 10)
		a.conn.before = func(ctx context.Context, name string) error {
			if name == "claim" {
				st, err := ask.s.Status(ctx)
				seen <- err == nil && st.Jobs[0].IsRepeated()
			}
			return alive(ctx, name)
		}
		a.start()
		time.Sleep(90 * time.Second)
		if first, second := <-seen, <-seen; first || !second {
			t.Errorf("repeated: %t before the first attempt, %t before the second", first, second)
		}
		a.stop()
		_ = ask.locks.Close(t.Context())
	})
}
