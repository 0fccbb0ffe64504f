package schedule

import (
	"errors"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// observe returns the status as a command without the config file sees it.
func (s *scenario) observe() Status { return requireStatus(s.t, newReportObserver(s.t, s.server)) }

func TestStatusDoesNotCountReplacedRunAsLate(t *testing.T) {
	t.Parallel()
	type health struct{ replaced, earlierFailure, late bool }
	for _, tt := range []struct {
		name     string
		isLeader bool
		steps    steps // the second run starts at 2m, and would end at 5m20s
		want     health
	}{
		{name: "restart", isLeader: true, steps: steps{245: stopBusy}, want: health{replaced: true}},
		{name: "rolling restart", isLeader: true, steps: steps{185: stopBusy, 245: stopBusy}, want: health{replaced: true}},
		{name: "restart after a failure", isLeader: true, steps: steps{1: breakFirst, 90: repairAll, 185: stopBusy},
			want: health{replaced: true, earlierFailure: true}},
		{name: "stopped by an operator", isLeader: true, steps: steps{185: stopRun}, want: health{late: true}},
		{name: "guarded job", steps: steps{185: stopBusy}, want: health{late: true}},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog) {
			s := newScenario(t, server, Job{Leader: tt.isLeader})
			defer s.close()
			for range 3 {
				s.start()
			}
			tt.steps[100] = setRunSeconds(200)

			s.play(tt.steps)
			time.Sleep(time.Second)

			job := s.observe().Jobs[0]
			got := health{replaced: job.Replaced, earlierFailure: job.EarlierFailure != nil, late: job.Late()}
			assert.Equal(t, got, tt.want)
			assert.NotEqual(t, job.Running, nil)
		})
	}
}

func TestStatusBlamesTheStaleScheduler(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		s := newScenario(t, server, Job{})
		defer s.close()
		s.start()
		s.start()
		updated, stale := s.live[0], s.live[1]
		original := s.jobOf(stale)
		assertStale := func(wantReloadError string) {
			t.Helper()
			time.Sleep(time.Second)
			members := s.observe().Members
			require.Len(t, members, 2)
			assert.False(t, members[0].Differs, "the updated scheduler")
			assert.True(t, members[1].Differs, "the stale scheduler")
			assert.Equal(t, members[1].ReloadError, wantReloadError)
		}

		editCommand(&s.job)
		s.reload(updated)
		stale.scheduler.SetReloadError(errors.New("no such file"))
		assertStale("no such file")

		require.NoError(t, stale.scheduler.Reload(original))
		assertStale("")
	})
}

func TestStatusIsAmbiguousIfEitherSchedulerMayBeStale(t *testing.T) {
	t.Parallel()
	startOld, startEdited := startWith(rollBack), startWith(editCommand)
	reloadFirst := func(s *scenario) {
		editCommand(&s.job)
		s.reload(s.live[0])
	}
	failReload := func(s *scenario) { s.live[0].scheduler.SetReloadError(errors.New("no such file")) }

	for _, tt := range []struct {
		name  string
		steps steps
		want  bool
	}{
		{name: "same jobs", steps: steps{1: startOne}},
		{name: "stale host starts after a reload", steps: steps{1: reloadFirst, 2: startOld}, want: true},
		{name: "stale host starts after a restart", steps: steps{1: restart(editCommand), 2: startOld}, want: true},
		{name: "stale host misses a reload", steps: steps{1: startOne, 2: reloadFirst, 3: startEdited}},
		{name: "stale host fails to reload", steps: steps{1: failReload, 2: startEdited}},
	} {
		runCase(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog) {
			s := newScenario(t, server, Job{})
			defer s.close()
			s.start()

			s.play(tt.steps)

			assert.Equal(t, s.observe().Ambiguous, tt.want)
		})
	}
}
