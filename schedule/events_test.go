package schedule

import (
	"cmp"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The only exception is a leader's tick that the next one replaces. No finished tick runs again.
func TestStartedTickEndsInOneSuccessOrOneAlert(t *testing.T) {
	testcost.Long(t, "every event during a run")
	testEvents(t, Semaphore{})
}

func TestFreeSemaphoreChangesNoOutcome(t *testing.T) {
	testcost.Bulk(t)
	testEvents(t, oneSlot)
}

func testEvents(t *testing.T, semaphore Semaphore) {
	t.Parallel()
	// Common traces of the ticks at 60s and 120s. See scenario for the notation.
	const (
		succeeded  = "run ok | run ok"
		alerted    = "run ALERT | run ok"
		repeated   = "run run ok | run ok"
		replaced   = "run | run ok"
		edited     = "run ok | run ok2"
		rolledBack = "run ok2 | run ok"
	)
	retrying := Job{Retries: 1, RetryPause: 10 * time.Second}
	noCatchUp := Job{CatchUp: CatchUpNone}
	rename := deploy(editName)
	addDeadline := func(j *Job) { j.CatchUpWithin = 10 * time.Second }

	for _, tt := range []struct {
		name       string
		job        Job
		steps      steps
		want       string
		wantLeader string // if the trace of a leader job differs
	}{
		// Host failures.
		{name: "crash during a run", steps: steps{65: killBusy, 92: assertTraceByKind("run ALERT", "run run")},
			want: alerted, wantLeader: repeated},
		{name: "crash shortly before the next tick",
			steps: steps{36: triggerJob, 49: killBusy, 61: assertTrace("run ALERT | run")},
			want:  "run ALERT | " + succeeded},
		{name: "crash without catch-up", job: noCatchUp, steps: steps{65: killBusy}, want: alerted},
		{name: "crash within the catch-up deadline", job: Job{CatchUpWithin: 30 * time.Second},
			steps: steps{65: killBusy}, want: alerted, wantLeader: repeated},
		{name: "shutdown after the catch-up deadline", job: Job{CatchUpWithin: 10 * time.Second},
			steps: steps{75: stopBusy}, want: alerted},
		{name: "reload adds a catch-up deadline",
			steps: steps{30: reload(addDeadline), 50: disconnectRedis, 75: reconnect}, want: "run ok"},
		{name: "crash while paused", steps: steps{62: pauseJob, 65: killBusy}, want: "run ALERT"},
		{name: "crash between attempts", job: retrying, steps: steps{1: breakFirst, 65: killBusy},
			want: alerted, wantLeader: repeated},
		{name: "shutdown during a run", steps: steps{65: stopBusy}, want: alerted, wantLeader: repeated},
		{name: "shutdown between attempts", job: retrying, steps: steps{1: breakFirst, 65: stopBusy},
			want: alerted, wantLeader: repeated},
		{name: "shutdown during a triggered run", steps: steps{20: triggerJob, 25: stopBusy},
			want: "run ALERT | " + succeeded},
		{name: "shutdown without catch-up", job: noCatchUp, steps: steps{70: stopBusy}, want: alerted},
		{name: "pause cancels retries", job: retrying, steps: steps{1: breakFirst, 65: pauseJob}, want: "run ALERT"},
		{name: "one host lacks the script", steps: steps{1: breakFirst}, want: alerted},
		{name: "two hosts lack the script", steps: steps{1: breakFirst, 2: breakSecond, 205: keepRunning},
			want: "run ALERT | " + alerted},

		// Redis outages and data loss.
		{name: "short outage during a run", steps: steps{62: disconnectRedis, 72: reconnect},
			want: succeeded, wantLeader: repeated},
		{name: "outage until long after a run", steps: steps{79: disconnectRedis, 117: reconnect}, want: succeeded},
		{name: "outage across a tick", steps: steps{50: disconnectRedis, 70: reconnect}, want: succeeded},
		{name: "data loss during a run", steps: steps{62: flushRedis}, want: alerted, wantLeader: repeated},
		{name: "data loss delays the repeat past the next tick",
			steps: steps{62: disconnectRedis, 108: flushRedis, 109: reconnect, 160: keepRunning},
			want:  succeeded, wantLeader: replaced},
		{name: "restore delays the repeat past the next tick",
			steps: steps{50: saveSnapshot, 66: disconnectRedis, 121: loadSnapshot, 122: reconnect},
			want:  succeeded, wantLeader: replaced},
		{name: "snapshot predates a finished run", steps: steps{50: saveSnapshot, 81: loadSnapshot}, want: succeeded},
		{name: "snapshot taken during a finished run", steps: steps{70: saveSnapshot, 100: loadSnapshot},
			want: succeeded},
		{name: "snapshot has a run whose scheduler has exited",
			steps: steps{70: saveSnapshot, 90: stopBusy, 100: loadSnapshot, 110: assertLastRunOK}, want: succeeded},
		{name: "snapshot has a run that was reported lost",
			steps: steps{62: saveSnapshot, 65: killBusy, 105: loadSnapshot}, want: alerted, wantLeader: repeated},
		{name: "Redis crashes with the host", steps: steps{50: saveSnapshot, 66: killBusy, 67: loadSnapshot},
			want: alerted, wantLeader: repeated},
		{name: "data loss right after a run", steps: steps{80: flushRedis}, want: succeeded},
		{name: "snapshot has a trigger that has run",
			steps: steps{65: triggerJob, 70: saveSnapshot, 110: loadSnapshot}, want: "run ok | " + succeeded},
		{name: "snapshot has a run that two triggers followed",
			steps: steps{1: setRunSeconds(5), 62: saveSnapshot, 70: triggerJob, 80: triggerJob, 95: loadSnapshot},
			want:  succeeded + " | " + succeeded},
		{name: "snapshot has the first of three triggered runs",
			steps: steps{1: setRunSeconds(5), 5: triggerJob, 7: saveSnapshot, 15: triggerJob, 25: triggerJob, 35: loadSnapshot},
			want:  "run ok | run ok | run ok | " + succeeded},
		{name: "snapshot has a trigger that was canceled",
			steps: steps{65: triggerJob, 66: saveSnapshot, 70: cancelTrigger, 100: loadSnapshot}, want: succeeded},
		{name: "snapshot lacks a pause",
			steps: steps{20: saveSnapshot, 31: pauseJob, 32: loadSnapshot, 100: resumeJob}, want: "run ok"},
		{name: "snapshot has an ended pause",
			steps: steps{20: pauseJob, 30: saveSnapshot, 71: resumeJob, 72: loadSnapshot}, want: "run ok"},
		{name: "data loss while paused", steps: steps{31: pauseJob, 32: flushRedis, 100: resumeJob}, want: "run ok"},
		{name: "resume right after data loss", steps: steps{20: pauseJob, 71: flushRedis, 72: resumeJob},
			want: "run ok"},
		{name: "data loss after one scheduler missed a resume",
			steps: steps{16: pauseJob, 20: partitionFirst, 25: resumeJob, 31: flushRedis, 32: reconnect},
			want:  succeeded},

		// Deploys.
		{name: "deploy renames the job", steps: steps{30: rename, 100: stopBusy}, want: succeeded},
		{name: "rename shortly before a tick", job: noCatchUp, steps: steps{112: rename, 114: stopBusy},
			want: succeeded},
		{name: "new name is paused", steps: steps{30: rename, 40: pauseJob, 100: resumeJob}, want: "run ok"},
		{name: "new schedulers restart during an old one's run", steps: steps{30: rename, 65: rename}, want: succeeded},
		{name: "rename of a job with retries", job: retrying, steps: steps{1: breakFirst, 30: rename},
			want: "run run ALERT | run ok"},
		{name: "last old scheduler crashes after a rename", steps: steps{30: rename, 65: killBusy},
			want: alerted, wantLeader: repeated},
		{name: "old scheduler crashes during a rename", steps: steps{62: rename, 65: killBusy},
			want: alerted, wantLeader: repeated},
		{name: "new scheduler crashes after a rename",
			steps: steps{30: rename, 100: stopBusy, 125: killBusy, 170: keepRunning},
			want:  "run ok | run ALERT", wantLeader: "run ok | run run ok"},
		{name: "new scheduler shuts down between attempts", job: retrying,
			steps: steps{30: rename, 100: stopBusy, 101: breakFirst, 125: stopBusy},
			want:  "run ok | run ALERT", wantLeader: "run ok | run run ok"},
		{name: "deploy changes the times",
			steps: steps{62: deploy(func(j *Job) { j.When = Every(2 * time.Minute) }), 65: stopBusy}, want: alerted},
		{name: "deploy removes the job", steps: steps{62: deploy(func(j *Job) { j.Name = "other" }), 65: stopBusy},
			want: alerted},

		// Combined faults.
		{name: "Redis loses the lock of a run that then succeeds",
			steps: steps{1: setRunSeconds(19), 65: saveSnapshot, 72: loadSnapshot},
			want:  succeeded, wantLeader: repeated},
		{name: "Redis loses the lock while a trigger is pending",
			steps: steps{1: setRunSeconds(19), 64: triggerJob, 65: saveSnapshot, 72: loadSnapshot},
			want:  "run ok | " + succeeded, wantLeader: "run run ok | " + succeeded},
		{name: "Redis loses the lock before a crash", steps: steps{65: saveSnapshot, 71: killAfterRestart},
			want: alerted, wantLeader: repeated},
		{name: "shutdown while the next tick waits",
			steps: steps{1: setRunSeconds(90), 100: setRunSeconds(20), 125: stopBusy},
			want:  alerted, wantLeader: replaced},
		{name: "shutdown while the next tick waits, without catch-up", job: noCatchUp,
			steps: steps{1: setRunSeconds(90), 100: setRunSeconds(20), 122: stopBusy},
			want:  alerted, wantLeader: replaced},
		{name: "crash while the next tick waits",
			steps: steps{1: setRunSeconds(90), 100: setRunSeconds(20), 121: killBusy},
			want:  alerted, wantLeader: replaced},
		{name: "no survivor can run the job", steps: steps{10: disableOthers, 61: reload(editCommand), 65: killBusy},
			want: "run ALERT"},

		// Reloads.
		{name: "reload changes nothing", steps: steps{60: reload(noEdit), 65: reload(noEdit), 120: reload(noEdit)},
			want: succeeded},
		{name: "reload edits an idle job", steps: steps{100: reload(editCommand)}, want: edited},
		{name: "reload edits a running job", steps: steps{65: reload(editCommand)}, want: edited},
		{name: "old run outlasts the next tick",
			steps: steps{1: setRunSeconds(70), 65: reload(editCommand), 100: setRunSeconds(20), 129: assertTrace("run")},
			want:  edited},
		{name: "old run keeps its retries", job: retrying,
			steps: steps{1: breakFirst, 65: reload(rollBack), 100: repairAll}, want: "run run ALERT | run ok"},
		{name: "old run keeps its timeout", job: Job{Timeout: 10 * time.Second}, steps: steps{65: reload(rollBack)},
			want: alerted},
		{name: "operator stops the old run", steps: steps{65: reload(editCommand), 70: stopRun},
			want: "run ALERT | run ok2"},
		{name: "host of the old run crashes", steps: steps{62: reload(editCommand), 65: killBusy},
			want: "run ALERT | run ok2", wantLeader: "run run ok2 | run ok2"},
		{name: "reload changes the times", steps: steps{65: reload(editTimes), 127: assertTrace("run ok")},
			want: succeeded},
		{name: "reload changes the kind", steps: steps{65: reload(editKind)}, want: succeeded},
		{name: "reload renames the job", steps: steps{65: reload(editName)}, want: succeeded},
		{name: "reload removes a running job", steps: steps{65: reload(commentOut)}, want: "run ok"},
		{name: "host of the removed job stops",
			steps: steps{62: reload(commentOut), 65: stopBusy, 100: reload(rollBack)}, want: alerted},
		{name: "reload edits a paused job", steps: steps{20: pauseJob, 30: reload(editCommand), 100: resumeJob},
			want: "run ok2"},
		{name: "reload while Redis is down",
			steps: steps{50: disconnectRedis, 55: reload(editCommand), 70: reconnect}, want: "run ok2 | run ok2"},
		{name: "reload during an outage that ends in a restore",
			steps: steps{50: saveSnapshot, 90: disconnectRedis, 92: reload(editCommand), 94: loadSnapshot, 95: reconnect},
			want:  edited},

		// Rollbacks and restarts.
		{name: "rollback by reload", steps: steps{58: reload(editLine), 62: reload(rollBack)}, want: rolledBack},
		{name: "rollback by rolling deploy", steps: steps{30: rollOut(editLine), 90: rollOut(rollBack)},
			want: rolledBack},
		{name: "rollback by restart", steps: steps{30: restart(editLine), 90: restart(rollBack)}, want: rolledBack},
		{name: "rollback during the old run", steps: steps{62: reload(commentOut), 65: reload(rollBack)},
			want: succeeded},
		{name: "rollback of a rename", steps: steps{30: reload(editName), 90: reload(rollBack)}, want: succeeded},
		{name: "job is uncommented", steps: steps{30: reload(commentOut), 90: reload(rollBack)}, want: "run ok"},
		{name: "job is uncommented after a crash",
			steps: steps{35: restart(commentOut), 61: killAll, 110: restart(rollBack)}, want: "run ok"},
		{name: "all hosts are down across a tick", steps: steps{58: stopAll, 62: restart(noEdit)}, want: succeeded},
		{name: "all hosts crash and restart with an edited job", steps: steps{58: killAll, 70: restart(editCommand)},
			want: "run ok2 | run ok2"},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			tt.job.Leader = isLeader
			tt.job.Semaphore = semaphore
			s := newScenario(t, server, tt.job)
			defer s.close()
			for range 3 {
				s.start()
			}

			s.play(tt.steps)
			sleepUntil(155 * time.Second) // after the second run

			assertTraceByKind(tt.want, cmp.Or(tt.wantLeader, tt.want))(s)
		})
	}
}
