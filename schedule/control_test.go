package schedule

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// cancelTrigger cancels the pending trigger.
func cancelTrigger(s *scenario) {
	c := Cancellation{Trigger: jobStatus(s.t, s.operator()).Request.At}
	assert.NoError(s.t, s.operator().CancelTrigger(s.t.Context(), s.job.Name, c))
}

func TestCanceledTriggerDoesNotRun(t *testing.T) {
	t.Parallel()

	// Each case expects one run: the tick at 60s.
	for _, tt := range []struct {
		name  string
		job   Job
		steps steps
	}{
		{name: "behind a run", steps: steps{65: triggerJob, 70: cancelTrigger}},
		{name: "during MinHold", job: Job{MinHold: 40 * time.Second}, steps: steps{85: triggerJob, 90: cancelTrigger}},
		{
			name: "waiting for a slot", job: Job{Semaphore: oneSlot},
			steps: steps{5: holdSlots, 10: triggerJob, 15: cancelTrigger, 20: freeSlots},
		},
		{
			name: "waiting with a tick", job: Job{Semaphore: oneSlot},
			steps: steps{50: holdSlots, 65: triggerJob, 70: cancelTrigger, 75: freeSlots},
		},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			tt.job.Leader = isLeader
			s := newScenario(t, server, tt.job)
			defer s.close()
			s.start()
			s.start()

			s.play(tt.steps)
			sleepUntil(115 * time.Second)

			assert.Equal(t, s.String(), "run ok")
			assert.False(t, jobStatus(t, s.operator()).Latest.Triggered)
		})
	}
}

func TestCancelTriggerAffectsOnlyTheNamedRequest(t *testing.T) {
	t.Parallel()
	forEachJobKind(t, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
		s := newScenario(t, server, Job{Leader: isLeader})
		defer s.close()
		s.start()
		s.start()
		trigger := func() Cancellation {
			at, err := s.operator().Trigger(t.Context(), s.job.Name, Request{})
			require.NoError(t, err)
			time.Sleep(2 * time.Second)
			return Cancellation{Trigger: at, By: "bob", Reason: "wrong job"}
		}
		cancel := func(c Cancellation) error { return s.operator().CancelTrigger(t.Context(), s.job.Name, c) }

		started := trigger()
		replaced := trigger()
		waiting := trigger()
		assert.ErrorIs(t, cancel(started), ErrNoRun)
		assert.ErrorIs(t, cancel(replaced), ErrNoRun)
		assert.ErrorContains(t, cancel(Cancellation{}), "requires Cancellation.Trigger")
		assert.NoError(t, cancel(waiting))

		later := trigger()
		assert.NoError(t, cancel(waiting), "a retry after a lost reply")
		assert.Equal(t, jobStatus(t, s.operator()).Request.At, later.Trigger)

		last, err := s.operator().LastCancellation(t.Context(), s.job.Name)
		assert.NoError(t, err)
		assert.Equal(t, last, waiting)
	})
}
