package schedule

import (
	"context"
	"errors"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

var annStops = Stop{By: "ann", Reason: "it hangs"}

const annsNote = "ann asked to stop it (it hangs)"

// observer returns a scheduler that has only the name of the job report.
func observer(t *testing.T, server *fakeServer) *Scheduler {
	p := newProcess(t, server, "ask", 0)
	t.Cleanup(func() { _ = p.locks.Close(context.Background()) })
	s, err := NewObserver(p.locks, testSchedule, "report")
	require.NoError(t, err)
	return s
}

func statusOfReport(t *testing.T, s *Scheduler) *JobStatus {
	t.Helper()
	st, err := s.Status(t.Context())
	require.NoError(t, err)
	return &st.Jobs[0]
}

// The tick at 1m runs on a until ann stops it at 2m. Whatever happens to a, the tick does not begin again, and
// the history names ann. A triggered run of b then records the run of a dead process.
func TestStop(t *testing.T) {
	none := func(*process) {}
	london, err := time.LoadLocation("Europe/London") // a tick with a time zone has a mark
	require.NoError(t, err)
	for _, tt := range []struct {
		name    string
		fails   bool // the first attempt fails, and its retry is due at 6m1s
		before  func(a *process)
		history string
	}{
		{"a run", false, none, "a stopped (attempt 1 of 3: " + annsNote + ")"},
		{"a planned retry", true, none, "a failed (attempt 1 of 3: no disk), a stopped (" + annsNote + " before attempt 2 of 3)"},
		{"a run whose process dies", false, (*process).kill, "a lost (" + annsNote + ")"},
		{"a planned retry whose process dies", true, (*process).kill, "a failed (attempt 1 of 3: no disk), a lost (" + annsNote + ")"},
	} {
		for _, leader := range []bool{false, true} {
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
				report := Job{Name: "report", When: Cron("1 0 * * *", london), Leader: leader, Retries: 2, RetryPause: 5 * time.Minute}
				job := l.job("a", report, time.Hour)
				if tt.fails {
					job, _ = failing(l, "a", report, 1)
				}
				ended := make(chan error, 1)
				job.Ended = func(tick Tick, _ Outcome, err error) {
					if !tick.Triggered {
						ended <- err
					}
				}
				a, ask := startProcess(t, server, "a", 0, job), observer(t, server)
				time.Sleep(time.Second)
				b := startProcess(t, server, "b", -time.Second, l.job("b", report, time.Second))
				time.Sleep(2*time.Minute - time.Second)
				tt.before(a)
				require.NoError(t, ask.Stop(t.Context(), "report", statusOfReport(t, ask).Current().ID, annStops))
				time.Sleep(time.Millisecond)
				if !a.dead.Load() {
					if len(ended) == 0 || !errors.Is(<-ended, ErrStopped) {
						t.Errorf("%s, leader %t: Ended has not heard of the stop at once", tt.name, leader)
					}
				} else if j := statusOfReport(t, ask); j.Stop == nil || j.Stop.By != "ann" || j.Stop.At.IsZero() {
					t.Errorf("%s, leader %t: the status has the stop %+v", tt.name, leader, j.Stop)
				}
				time.Sleep(20 * time.Minute)
				l.want(t, "a 1m0s@1m0s")
				if a.dead.Load() {
					a.bury()
				} else {
					a.stop()
				}
				_, err := ask.Trigger(t.Context(), "report", Request{})
				require.NoError(t, err)
				time.Sleep(time.Minute)
				if got := history(t, ask, "report"); got != tt.history+", b ok" {
					t.Errorf("%s, leader %t:\ngot  %s\nwant %s, b ok", tt.name, leader, got, tt.history)
				}
				b.stop()
			})
		}
	}
}

// A leader has one fence for all its runs. A late request must not end the next one.
func TestStopEndsOnlyTheRunThatWasMeant(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a, ask := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Minute), Leader: true}, 50*time.Second)), observer(t, server)
		time.Sleep(70 * time.Second)
		first := statusOfReport(t, ask).Current().ID
		time.Sleep(time.Minute)
		for _, id := range []string{first, "", "5"} {
			assert.ErrorIs(t, ask.Stop(t.Context(), "report", id, annStops), ErrNoRun, id)
		}
		time.Sleep(time.Minute)
		assert.NoError(t, ask.Stop(t.Context(), "report", statusOfReport(t, ask).Current().ID, annStops))
		time.Sleep(105 * time.Second)
		got, want := history(t, ask, "report"), "a ok, a ok, a stopped ("+annsNote+"), a ok"
		assert.Equal(t, got, want)
		a.stop()
	})
}

// The user has seen the first attempt, and the second one is in progress when the request arrives.
func TestStopReachesALaterAttempt(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		causes := make(chan error, 3)
		job := Job{Name: "report", When: Every(time.Hour), Timeout: time.Minute, Retries: 2, Run: func(ctx context.Context, _ Tick) error {
			<-ctx.Done()
			causes <- context.Cause(ctx)
			return context.Cause(ctx)
		}}
		a, ask := startProcess(t, server, "a", 0, job), observer(t, server)
		time.Sleep(time.Hour + ten)
		first := statusOfReport(t, ask).Current().ID
		time.Sleep(time.Minute)
		require.NoError(t, ask.Stop(t.Context(), "report", first, annStops))
		time.Sleep(10 * time.Minute)
		var cause *StopError
		<-causes
		require.Equal(t, len(causes), 1)
		require.True(t, errors.As(<-causes, &cause))
		assert.Equal(t, cause.By, "ann")
		if got := history(t, ask, "report"); !strings.HasSuffix(got, "a stopped (attempt 2 of 3: "+annsNote+")") {
			t.Error(got)
		}
		a.stop()
	})
}

// The process hears of a stop without its subscription too: if it has lost it, and while it shuts down.
func TestStopWithoutAMessage(t *testing.T) {
	for _, shutsDown := range []bool{false, true} {
		bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
			a, ask := newProcess(t, server, "a", 0, Job{Name: "report", When: Every(time.Hour), Run: func(_ context.Context, t Tick) error {
				select {
				case <-t.Stopped:
				case <-time.After(time.Hour):
				}
				return nil
			}}), observer(t, server)
			a.conn.listening = func(ctx context.Context) (context.Context, context.CancelFunc) {
				<-ctx.Done()
				return ctx, func() {}
			}
			a.start()
			time.Sleep(time.Hour + ten)
			if shutsDown {
				a.cancel()
			}
			require.NoError(t, ask.Stop(t.Context(), "report", statusOfReport(t, ask).Current().ID, annStops))
			time.Sleep(pollInterval + time.Second)
			got, want := history(t, ask, "report"), "a ok (done, although "+annsNote+")"
			assert.Equal(t, got, want, shutsDown)
			a.stop()
		})
	}
}

// The claim of a release does not set the field stoppable.
func TestStopOfARunOfARelease(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a, ask := startProcess(t, server, "a", 0, l.job("a", Job{Name: "report", When: Every(time.Hour)}, time.Minute)), observer(t, server)
		time.Sleep(time.Hour + ten)
		server.do(t, "HSET", a.s.jobs()[0].store.Keys(a.s.jobs()[0].Name).State, "stoppable", "1")
		j := statusOfReport(t, ask)
		err := ask.Stop(t.Context(), "report", j.Current().ID, annStops)
		require.ErrorIs(t, err, ErrUnstoppable)
		assert.True(t, j.Unstoppable)
		time.Sleep(time.Minute)
		assert.Equal(t, history(t, ask, "report"), "a ok")
		a.stop()
	})
}

// A run that holds the lock of its job's former name can be stopped under that name. A run that only waits for
// that lock says that the work goes on.
func TestStopUnderAFormerName(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		ask := observer(t, server)
		old := startProcess(t, server, "old", time.Second, l.job("old", Job{Name: "report", When: Every(time.Hour)}, time.Minute))
		a := startProcess(t, server, "a", 0, l.job("a", Job{Name: "new", FormerName: "report", When: Every(time.Hour)}, time.Minute))
		time.Sleep(time.Hour + ten)
		assert.NoError(t, a.s.Stop(t.Context(), "new", statusOfReport(t, a.s).Current().ID, annStops))
		time.Sleep(30 * time.Minute)
		old.stop()
		time.Sleep(30 * time.Minute)
		assert.NoError(t, ask.Stop(t.Context(), "report", statusOfReport(t, ask).Current().ID, annStops))
		time.Sleep(time.Second)
		want := "a stopped (" + annsNote + "; it was only waiting for a run under its former name report, which goes on), a stopped (" + annsNote + ")"
		assert.Equal(t, history(t, a.s, "new"), want)
		a.stop()
	})
}
