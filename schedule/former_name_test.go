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

var (
	oldJob     = Job{Name: "old", When: Every(time.Minute)}
	renamedJob = Job{Name: "new", FormerName: "old", When: Every(time.Minute)}
)

// Whichever process is first, each tick runs once, and both histories have its outcome.
func TestFormerNameSharesTicks(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		oldAhead      time.Duration
		runs, history string
	}{
		{time.Second, "a 1m0s@59s, a 2m0s@1m59s", "b ok (done by a under the former name old), b failed (a ran this tick under the former name old, with the outcome failed: no disk)"},
		{-time.Second, "b 1m0s@1m0s, b 2m0s@2m0s", "b ok, b ok"},
	} {
		bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
			b := startProcess(t, server, "b", 0, l.job("b", renamedJob, 5*time.Second))
			time.Sleep(time.Second) // the old process comes second, as when a machine goes back
			job := l.job("a", oldJob, time.Second)
			work := job.Run
			job.Run = func(ctx context.Context, t Tick) error {
				if err := work(ctx, t); err != nil || t.Scheduled.Minute() == 1 {
					return err
				}
				return errors.New("no disk")
			}
			a := startProcess(t, server, "a", tt.oldAhead, job)
			time.Sleep(150 * time.Second)
			l.want(t, tt.runs)
			assert.Equal(t, history(t, b.s, "new"), tt.history)
			if got := history(t, a.s, "old"); strings.Count(got, ", ") != 1 {
				t.Errorf("the former name has the runs %s", got)
			}
			a.stop()
			b.stop()
		})
	}
}

// A tick between two processes is caught up once, in both directions.
func TestFormerNameAcrossRestarts(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		for _, step := range []struct {
			job       Job
			runs, gap time.Duration
			want      string
		}{
			{oldJob, 70 * time.Second, 60 * time.Second, "old 1m0s@1m0s"},
			{renamedJob, 60 * time.Second, 0, "new 2m0s@2m10s, new 3m0s@3m0s"},
			{oldJob, 60 * time.Second, 0, "old 4m0s@4m0s"},
			{renamedJob, 60 * time.Second, 0, "new 5m0s@5m0s"},
		} {
			p := startProcess(t, server, "a", 0, l.job(step.job.Name, step.job, time.Second))
			time.Sleep(step.runs)
			p.stop()
			time.Sleep(step.gap)
			l.want(t, step.want)
		}
	})
}

// A pause under either name holds for both, until either is resumed.
func TestFormerNameSharesPauses(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a := startProcess(t, server, "a", -time.Second, l.job("a", oldJob, time.Second))
		time.Sleep(10 * time.Second)
		require.NoError(t, a.s.Pause(t.Context(), "old", Pause{Reason: "audit"}))
		b := startProcess(t, server, "b", 0, l.job("b", renamedJob, time.Second))
		time.Sleep(time.Minute)
		l.want(t, "")
		s, err := b.s.Status(t.Context())
		require.NoError(t, err)
		require.NotEqual(t, s.Jobs[0].Paused, nil)
		assert.Equal(t, s.Jobs[0].Paused.Reason, "audit")
		for _, step := range []struct {
			do   func() error
			want string
		}{
			{func() error { return b.s.Resume(t.Context(), "new") }, "b 2m0s@2m0s"},
			{func() error { return b.s.Pause(t.Context(), "new", Pause{}) }, ""},
			{func() error { return a.s.Resume(t.Context(), "old") }, "b 4m0s@4m0s"},
			{func() error { return a.s.Pause(t.Context(), "old", Pause{}) }, ""},
		} {
			require.NoError(t, step.do())
			time.Sleep(time.Minute)
			l.want(t, step.want)
		}
		a.stop()
		b.stop()
	})
}

// A process that comes later with the former name gets the pause too, as when a machine goes back.
func TestFormerNameGetsAnEarlierPause(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		b := startProcess(t, server, "b", 0, l.job("b", renamedJob, time.Second))
		require.NoError(t, b.s.Pause(t.Context(), "new", Pause{}))
		time.Sleep(10 * time.Second)
		a := startProcess(t, server, "a", 0, l.job("a", oldJob, time.Second))
		time.Sleep(2 * time.Minute)
		l.want(t, "")
		a.stop()
		b.stop()
	})
}

// A triggered run waits for a run under the former name.
func TestFormerNameNeverOverlaps(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		a := startProcess(t, server, "a", 0, l.job("a", oldJob, 20*time.Second))
		time.Sleep(61 * time.Second)
		b := startProcess(t, server, "b", 0, l.job("b", renamedJob, time.Second))
		time.Sleep(time.Second)
		_, err := b.s.Trigger(t.Context(), "new", Request{})
		require.NoError(t, err)
		time.Sleep(30 * time.Second)
		l.want(t, "a 1m0s@1m0s, b !1m2s@1m20s")
		a.stop()
		b.stop()
	})
}

func TestUnusedFormerNameStoresNothing(t *testing.T) {
	t.Parallel()
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		b := startProcess(t, server, "b", 0, l.job("b", renamedJob, time.Second))
		time.Sleep(70 * time.Second)
		b.stop()
		l.want(t, "b 1m0s@1m0s")
		assert.NotContains(t, strings.Join(server.Keys(), " "), "/old")
	})
}

func TestBadFormerName(t *testing.T) {
	t.Parallel()
	for _, j := range []Job{{FormerName: "a"}, {FormerName: "b c"}} {
		j.Name, j.When, j.Run = "a", Every(time.Hour), func(context.Context, Tick) error { return errors.ErrUnsupported }
		assert.ErrorContains(t, j.Check(), "former name", j)
	}
}
