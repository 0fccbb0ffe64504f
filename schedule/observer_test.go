package schedule

import (
	"context"
	"errors"
	"strings"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// yearly is a program's own When.
type yearly struct{}

func (yearly) Next(after time.Time) time.Time { return after.AddDate(1, 0, 0) }
func (yearly) String() string                 { return "once a year" }

// An observer knows only the names of the jobs, and sees the same as a process of the schedule.
func TestObserver(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		berlin, err := time.LoadLocation("Europe/Berlin")
		require.NoError(t, err)
		var repaired atomic.Bool
		broken := Job{Name: "broken", When: Every(ten), Run: func(context.Context, Tick) error {
			if repaired.Load() {
				return nil
			}
			return errors.New("no disk")
		}}
		jobs := []Job{
			l.job("a", Job{Name: "quick", When: Every(ten)}, 0),
			l.job("a", Job{Name: "slow", When: Every(ten)}, 25*time.Second),
			l.job("a", Job{Name: "rests", When: Every(time.Second), MinHold: 30 * time.Second}, 0),
			l.job("a", Job{Name: "local", When: Cron("* * * * *", berlin)}, 0),
			l.job("a", Job{Name: "leads", When: Every(ten), Leader: true}, 0),
			l.job("a", Job{Name: "own", When: yearly{}}, 0),
			broken,
		}
		a := startProcess(t, server, "a", 0, jobs...)
		time.Sleep(1050 * time.Millisecond)
		o, err := NewObserver(a.locks, testSchedule, "quick", "slow", "rests", "local", "leads", "own", "broken")
		require.NoError(t, err)
		overran := make(map[string]bool)
		late := func() string {
			t.Helper()
			own, err1 := a.s.Status(t.Context())
			seen, err2 := o.Status(t.Context())
			require.NoError(t, err1)
			require.NoError(t, err2)
			require.False(t, seen.Differs)
			require.Len(t, seen.Members, 1)
			var names []string
			for i := range own.Jobs {
				a, b := &own.Jobs[i], &seen.Jobs[i]
				if a.When != b.When || a.Next != b.Next && a.Name != "own" || a.Due != b.Due && a.Name != "own" || a.Late() != b.Late() || a.Overruns != b.Overruns && a.Name != "own" {
					t.Errorf("the process has  %+v\nthe observer sees %+v", a, b)
				}
				if b.Overruns {
					overran[b.Name] = true
				}
				if b.Late() {
					names = append(names, b.Name)
				}
			}
			return strings.Join(names, " ")
		}
		for range 200 { // at all times between the ticks
			time.Sleep(1700 * time.Millisecond)
			if got := late(); got != "" && (got != "broken" || time.Since(l.start) < 20*time.Second) {
				t.Fatalf("late after %s: %s", time.Since(l.start), got)
			}
		}
		if len(overran) != 1 || !overran["slow"] {
			t.Errorf("runs that take longer than the time between two ticks: %v", overran)
		}
		repaired.Store(true)
		time.Sleep(ten)
		assert.Equal(t, late(), "")
		assert.NoError(t, o.Pause(t.Context(), "quick", Pause{Reason: "a test"}))
		time.Sleep(time.Hour)
		assert.Equal(t, late(), "", "late while one is paused")
		assert.NoError(t, o.Resume(t.Context(), "quick"))
		time.Sleep(time.Second)
		assert.Equal(t, late(), "", "late after a pause")
		a.stop()
		time.Sleep(time.Minute)
		s, err := o.Status(t.Context())
		if err != nil || !s.Jobs[0].Late() || s.Time.Sub(s.Jobs[0].Seen).Round(ten) != time.Minute {
			t.Errorf("after its end: %+v, %v", s.Jobs[0], err)
		}
		assert.ErrorIs(t, o.Run(t.Context()), errObserver)
		_, err = NewObserver(o.locks, testSchedule, "a{b")
		require.Error(t, err)
		assert.NotContains(t, err.Error(), "When")
	})
}

func TestObserverSeesJobSource(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, l *logbook) {
		jobAt := func(source string) Job {
			return l.job("a", Job{Name: "report", When: Every(time.Hour), Source: source}, 0)
		}
		first := startProcess(t, server, "b", 0, jobAt("crontab:1"))
		defer first.stop()
		observer, err := NewObserver(first.locks, testSchedule, "report")
		require.NoError(t, err)
		expect := func(step, want string) {
			t.Helper()
			time.Sleep(time.Second)
			status, err := observer.Status(t.Context())
			require.NoError(t, err)
			got := status.Jobs[0].Source
			assert.Equal(t, got, want, step)
			assert.False(t, status.Differs, step)
		}
		expect("one scheduler", "crontab:1")

		require.NoError(t, first.s.Reload(jobAt("crontab:2")))
		expect("a reload moves the line", "crontab:2")

		defer startProcess(t, server, "c", 0, jobAt("")).stop()
		expect("a scheduler reports no sources", "crontab:2")

		defer startProcess(t, server, "a", 0, jobAt("crontab:3")).stop()
		expect("a deploy moves the line", "crontab:3")
	})
}
