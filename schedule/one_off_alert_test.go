package schedule

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestMissedOneOffJobAlertsOnce(t *testing.T) {
	t.Parallel()
	const alerted = "ALERT" // see scenario for the notation
	at := At(clockStart.Add(time.Minute))
	start := restart(noEdit)
	startUnderBothNames := func(s *scenario) {
		s.start()
		startWith(editName)(s)
	}
	disableAll := func(s *scenario) {
		for _, p := range s.live {
			s.unable.Store(p, true)
		}
		reload(editCommand)(s)
	}
	bringBack := reload(func(j *Job) {
		j.Name = "report"
		j.When = at
	})
	restoreWithoutWitness := func(s *scenario) {
		s.live[1].stop()
		s.live = s.live[:1]
		partitionFirst(s)
		loadSnapshot(s)
		s.start()
	}

	// The job is loaded at 0s, and must start between 60s and 65s.
	for name, tt := range map[string]struct {
		semaphore Semaphore
		steps     steps
		want      string
	}{
		"no slot":                  {semaphore: oneSlot, steps: steps{50: holdSlots, 90: freeSlots}, want: alerted},
		"no host has the program":  {steps: steps{50: disableAll}, want: alerted},
		"outage":                   {steps: steps{50: disconnectRedis, 70: reconnect}, want: alerted},
		"outage with data loss":    {steps: steps{50: disconnectRedis, 55: flushRedis, 70: reconnect}, want: alerted},
		"restart before the alert": {steps: steps{50: stopAll, 70: start, 72: start}, want: alerted},
		"restart after the alert":  {steps: steps{50: stopAll, 70: start, 90: start}, want: alerted},
		"snapshot lacks the alert": {steps: steps{50: stopAll, 51: saveSnapshot, 70: start, 90: loadSnapshot}, want: alerted},
		"during a rename":          {steps: steps{50: stopAll, 70: startUnderBothNames}, want: alerted},
		"rename is rolled back":    {steps: steps{50: stopAll, 70: restart(editName), 90: restart(undoRename)}, want: alerted},
		"resumed in time":          {steps: steps{10: pauseJob, 20: resumeJob, 50: stopAll, 70: start}, want: alerted},
		"removed and brought back": {steps: steps{30: reload(commentOut), 70: bringBack}, want: alerted},

		"skipped by a pause":        {steps: steps{50: pauseJob, 70: resumeJob}},
		"paused while removed":      {steps: steps{20: pauseJob, 30: reload(commentOut), 70: bringBack, 80: resumeJob}},
		"triggered instead":         {steps: steps{50: stopAll, 70: start, 72: triggerJob}, want: "run ok"},
		"run under its former name": {steps: steps{30: startWith(editName)}, want: "run ok"},
		"a peer remembers the run":  {steps: steps{50: saveSnapshot, 90: restoreWithoutWitness, 93: reconnect}, want: "run ok"},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			s := newScenario(t, server, Job{Leader: isLeader, CatchUp: CatchUpNone, Semaphore: tt.semaphore})
			s.job.When = at
			defer s.close()
			start(s)

			s.play(tt.steps)
			sleepUntil(2 * time.Minute)

			assert.Equal(t, s.String(), tt.want)
		})
	}
}

func undoRename(j *Job) {
	j.Name = j.FormerName
	j.FormerName = ""
}

func TestFastClockReportsMissedOneOffJobAfterRedisDeadline(t *testing.T) {
	forEachJobKind(t, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
		job := Job{Name: "report", When: At(clockStart.Add(time.Minute)), Leader: isLeader, CatchUp: CatchUpNone, Run: doNothing}
		endedCalls := recordEnded(&job)
		runBriefly(t, server, job)
		sleepUntil(50 * time.Second)
		defer startProcess(t, server, "a", 20*time.Second, job).stop()

		sleepUntil(64 * time.Second)
		assert.Equal(t, endedCalls(), "", "another host could still run the tick")

		sleepUntil(80 * time.Second)
		assertMatches(t, endedCalls(), "^lost after 0: the job has missed its time")
	})
}
