package schedule

import (
	"regexp"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

var skipLine = regexp.MustCompile(`msg="ticks skipped" schedule=nightly job=report (.*)`)

// loggedSkips returns the logged skips of the job "report". Times are shortened to minutes and seconds.
func loggedSkips(logs *logBuffer) string {
	var lines []string
	for _, match := range skipLine.FindAllStringSubmatch(logs.String(), -1) {
		lines = append(lines, match[1])
	}

	shorten := strings.NewReplacer("2000-01-01T00:", "", ".000Z", "", `reason="`, "", `"`, "")
	return shorten.Replace(strings.Join(lines, "\n"))
}

// A customWhen has a description that other schedulers can't parse.
type customWhen struct{ When }

func (customWhen) String() string { return "custom" }

func TestSkippedTicksAreLoggedOnce(t *testing.T) {
	t.Parallel()
	pause := func(s *scenario) {
		assert.NoError(s.t, newReportObserver(s.t, s.server).Pause(s.t.Context(), "report", Pause{}))
	}
	resume := func(s *scenario) {
		assert.NoError(s.t, newReportObserver(s.t, s.server).Resume(s.t.Context(), "report"))
	}
	customTimes := func(j *Job) { j.When = customWhen{j.When} }
	noCatchUp := Job{CatchUp: CatchUpNone}
	deadline := Job{CatchUpWithin: 30 * time.Second}
	const (
		firstTick = "first=01:00 last=01:00 count=1 "
		firstTwo  = "first=01:00 last=02:00 count=2 "
		middleTwo = "first=02:00 last=03:00 count=2 "
		paused    = "the job was paused, which skips all ticks until it is resumed"
		dataLoss  = "Redis lost its data; check whether another scheduler ran the job before you trigger it"
	)

	for _, tt := range []struct {
		name     string
		job      Job
		steps    steps
		wantRuns int // out of four ticks
		wantLog  string
	}{
		{name: "three healthy schedulers", job: Job{CatchUp: CatchUpNone, Jitter: 10 * time.Second},
			steps: steps{1: startOne, 2: startOne}, wantRuns: 4},
		{name: "short outage without catch-up", job: noCatchUp, steps: steps{58: disconnectRedis, 66: reconnect},
			wantRuns: 3, wantLog: firstTick + "missed the catch-up deadline of 5s: Redis was unavailable"},
		{name: "data loss without catch-up", job: noCatchUp, steps: steps{57: flushRedis},
			wantRuns: 3, wantLog: firstTick + "missed the catch-up deadline of 5s: " + dataLoss},
		{name: "long outage", steps: steps{50: disconnectRedis, 190: reconnect},
			wantRuns: 2, wantLog: firstTwo + "superseded by a later tick: Redis was unavailable"},
		{name: "restart within the deadline", job: deadline, steps: steps{50: stopAll, 89: startOne}, wantRuns: 4},
		{name: "restart after the deadline", job: deadline, steps: steps{50: stopAll, 151: startOne},
			wantRuns: 2,
			wantLog:  firstTwo + "missed the catch-up deadline of 30s: no scheduler was able to start the job"},
		{name: "long run", steps: steps{1: setRunSeconds(130), 2: startOne, 70: setRunSeconds(1)},
			wantRuns: 3,
			wantLog:  "first=02:00 last=02:00 count=1 superseded by a later tick: the previous run had not finished"},
		{name: "long run past the deadline", job: deadline,
			steps:    steps{1: setRunSeconds(160), 70: setRunSeconds(1)},
			wantRuns: 2, wantLog: middleTwo + "missed the catch-up deadline of 30s: the previous run had not finished"},
		{name: "min_hold", job: Job{MinHold: 190 * time.Second},
			wantRuns: 2, wantLog: middleTwo + "superseded by a later tick: the previous run's min_hold had not elapsed"},
		{name: "long pause", steps: steps{30: pause}, wantRuns: 0, wantLog: "first=01:00 " + paused},
		{name: "short pause", steps: steps{59: pause, 61: resume}, wantRuns: 3, wantLog: "first=01:00 " + paused},
		{name: "pause between ticks", steps: steps{30: pause, 50: resume}, wantRuns: 4},
		{name: "pause without a scheduler", steps: steps{20: stopAll, 30: pause, 130: resume, 140: startOne},
			wantRuns: 2, wantLog: "first=01:00 " + paused},
		{name: "pause without a scheduler after a run",
			steps:    steps{90: stopAll, 100: pause, 130: resume, 190: startOne},
			wantRuns: 3, wantLog: "first=02:00 " + paused},
		{name: "pause without a scheduler between ticks",
			steps: steps{90: stopAll, 100: pause, 110: resume, 130: startOne}, wantRuns: 4},
		{name: "resume without a pause", steps: steps{20: stopAll, 70: resume, 80: startOne}, wantRuns: 4},
		{name: "new times for a custom When",
			steps:    steps{30: reload(customTimes), 90: stopAll, 125: startWith(editTimes)},
			wantRuns: 3,
			wantLog:  "after=01:00 the job's scheduled times have changed, which skips the missed ticks, if any, of: custom"},
		{name: "new times", steps: steps{50: stopAll, 125: startWith(editTimes)},
			wantRuns: 2, wantLog: firstTwo + "the job's scheduled times have changed"},
		{name: "rollback", steps: steps{30: reload(commentOut), 130: reload(rollBack)},
			wantRuns: 2, wantLog: firstTwo + absentReason},
		{name: "rename", job: noCatchUp, steps: steps{30: startWith(editName), 200: reload(rollBack)}, wantRuns: 4},
	} {
		runCaseForEachKind(t, tt.name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			tt.job.Leader = isLeader
			s := newScenario(t, server, tt.job)
			defer s.close()
			s.start()

			s.play(tt.steps)
			sleepUntil(290 * time.Second)

			assert.Equal(t, loggedSkips(&s.logs), tt.wantLog)
			assert.Equal(t, strings.Count(s.String(), "run ok"), tt.wantRuns)
		})
	}
}

func TestTickSkippedAfterRepeatedCrashesIsLogged(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		s := newScenario(t, server, Job{Leader: true})
		defer s.close()
		s.start()

		s.play(steps{65: killAll})
		server.do(t, "HSET", reportStateKey, "lost", "4") // this crash was the fifth in a row
		s.play(steps{125: startOne})
		sleepUntil(170 * time.Second)

		const want = "first=02:00 last=02:00 count=1 too many schedulers in a row have crashed while running the job"
		assert.Equal(t, loggedSkips(&s.logs), want)
	})
}

func TestSkippedTickDoesNotRunAfterDeadlineIsRaised(t *testing.T) {
	t.Parallel()
	raise := func(j *Job) { j.CatchUp = CatchUpOne }
	for name, change := range map[string]steps{
		"reload":    {80: reload(raise)},
		"restart":   {75: stopAll, 80: startWith(raise)},
		"rename":    {75: stopAll, 80: startWith(raise, editName)},
		"data loss": {72: flushRedis, 80: reload(raise)},
	} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			s := newScenario(t, server, Job{CatchUp: CatchUpNone, Leader: isLeader})
			defer s.close()
			s.start()
			s.play(steps{50: stopAll, 70: startOne})
			sleepUntil(71 * time.Second)
			require.Contains(t, loggedSkips(&s.logs), "first=01:00 last=01:00")

			s.play(change)

			sleepUntil(119 * time.Second)
			assert.NotContains(t, s.String(), "run ok")
			sleepUntil(170 * time.Second)
			assert.Equal(t, strings.Count(s.String(), "run ok"), 1, "the next tick runs")
		})
	}
}

func TestTickAfterARunStaysSkipped(t *testing.T) {
	t.Parallel()
	forEachJobKind(t, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
		s := newScenario(t, server, Job{CatchUp: CatchUpNone, Leader: isLeader})
		defer s.close()
		s.start()

		s.play(steps{110: stopAll, 130: startOne, 140: reload(func(j *Job) { j.CatchUp = CatchUpOne })})
		sleepUntil(179 * time.Second)

		assert.Contains(t, loggedSkips(&s.logs), "first=02:00 last=02:00")
		assert.Equal(t, s.String(), "run ok")
	})
}

// During a deploy that changes catch_up, one scheduler may skip a tick that another has already decided to run.
func TestTickIsEitherClaimedOrRecordedAsMissed(t *testing.T) {
	t.Parallel()
	for name, isClaimFirst := range map[string]bool{"claim first": true, "record first": false} {
		runCaseForEachKind(t, name, func(t *testing.T, server *fakeServer, _ *runLog, isLeader bool) {
			ctx := t.Context()
			locks, err := lockkeeper.New(server.Memory, lockkeeper.Config{})
			require.NoError(t, err)
			defer locks.Close(ctx)
			job := Job{Name: "report", When: Every(time.Minute), Leader: isLeader, Run: doNothing}
			scheduler, err := New(locks, Config{Name: testSchedule}, job)
			require.NoError(t, err)

			runner := scheduler.job("report")
			seen, err := runner.join(ctx)
			require.NoError(t, err)
			time.Sleep(70 * time.Second)
			run, err := runner.readPlan(ctx)
			require.NoError(t, err)
			lease, err := runner.lock.Try(ctx)
			require.NoError(t, err)

			if isClaimFirst {
				_, err = runner.newExecution(run, lease).claim(ctx)
				require.NoError(t, err)
			}
			isRecorded, err := runner.store.RecordMissed(ctx, runner.Name, run.TickMillis(), seen)
			require.NoError(t, err)
			isClaimed, err := runner.newExecution(run, lease).claim(ctx) // idempotent
			require.NoError(t, err)

			assert.Equal(t, isRecorded, !isClaimFirst)
			assert.Equal(t, isClaimed, isClaimFirst)
		})
	}
}

func TestFastClockDoesNotSkipTickForOtherSchedulers(t *testing.T) {
	tick := time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC)
	job := Job{When: Every(time.Minute), CatchUp: CatchUpNone}
	state := jobstore.State{DoneUntil: jobstore.MillisOf(tick.Add(-time.Minute)), Now: tick.Add(-time.Second)}

	run := job.next(state, tick.Add(6*time.Second))

	assert.Equal(t, job.lastTickIn(run.missed).Kind, "")
}
