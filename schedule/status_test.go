package schedule

import (
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// observe returns the status as a command without the config file sees it.
func (s *stage) observe() Status {
	s.t.Helper()
	observer, err := NewObserver(s.all[0].locks, testSchedule, s.job.Name)
	s.must(err)
	status, err := observer.Status(s.t.Context())
	s.must(err)
	return status
}

func TestStatusOfReplacedRun(t *testing.T) {
	t.Parallel()
	type health struct{ replaced, earlierFailure, late bool }
	for _, tt := range []struct {
		name     string
		isLeader bool
		steps    steps // the second run starts at 2m, and would end at 5m20s
		want     health
	}{
		{"restart", true, steps{245: stopBusy}, health{replaced: true}},
		{"rolling restart", true, steps{185: stopBusy, 245: stopBusy}, health{replaced: true}},
		{"restart after a failure", true, steps{1: breakFirst, 90: repairAll, 185: stopBusy}, health{replaced: true, earlierFailure: true}},
		{"stopped by an operator", true, steps{185: stopRun}, health{late: true}},
		{"guarded job", false, steps{185: stopBusy}, health{late: true}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
				s := newStage(t, server, Job{}, tt.isLeader)
				defer s.close()
				for range 3 {
					s.start()
				}
				tt.steps[100] = runsTake(200)
				s.play(tt.steps)
				time.Sleep(time.Second)
				j := s.observe().Jobs[0]
				got := (health{j.Replaced, j.EarlierFailure != nil, j.Late()})
				assert.Equal(t, got, tt.want)
				assert.NotEqual(t, j.Running, nil)
			})
		})
	}
}

func TestStatusBlamesTheStaleScheduler(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		s := newStage(t, server, Job{}, false)
		defer s.close()
		s.start()
		s.start()
		updated, stale := s.all[0], s.all[1]
		oldJob := s.jobOf(stale)
		editCommand(&s.job)
		s.must(updated.s.Reload(s.jobOf(updated)))
		wantStale := func(reloadError string) {
			t.Helper()
			time.Sleep(time.Second)
			if m := s.observe().Members; m[0].Differs || !m[1].Differs || m[1].ReloadError != reloadError {
				t.Errorf("got %+v, want only the second to differ, with the reload error %q", m, reloadError)
			}
		}
		stale.s.SetReloadError(errors.New("no such file"))
		wantStale("no such file")
		s.must(stale.s.Reload(oldJob))
		wantStale("")
	})
}

func TestStatusSaysWhenEitherSchedulerMayBeStale(t *testing.T) {
	t.Parallel()
	start := (*stage).start
	startOld := func(s *stage) {
		rollBack(&s.job)
		s.start()
	}
	startEdited := func(s *stage) {
		editCommand(&s.job)
		s.start()
	}
	reloadFirst := func(s *stage) {
		editCommand(&s.job)
		s.must(s.all[0].s.Reload(s.jobOf(s.all[0])))
	}
	failReload := func(s *stage) { s.all[0].s.SetReloadError(errors.New("no such file")) }
	for _, tt := range []struct {
		name  string
		steps steps
		want  bool
	}{
		{"same jobs", steps{1: start}, false},
		{"stale host starts after a reload", steps{1: reloadFirst, 2: startOld}, true},
		{"stale host starts after a restart", steps{1: restart(editCommand), 2: startOld}, true},
		{"stale host misses a reload", steps{1: start, 2: reloadFirst, 3: startEdited}, false},
		{"stale host fails to reload", steps{1: failReload, 2: startEdited}, false},
	} {
		t.Run(tt.name, func(t *testing.T) {
			bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
				s := newStage(t, server, Job{}, false)
				defer s.close()
				s.start()
				s.play(tt.steps)
				assert.Equal(t, s.observe().Ambiguous, tt.want)
			})
		})
	}
}
