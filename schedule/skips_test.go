package schedule

import (
	"context"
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

// skipsIn returns the logged skips of the job "report". Times are shortened to minutes and seconds.
func skipsIn(log *aLog) string {
	var lines []string
	for _, match := range skipLine.FindAllStringSubmatch(log.String(), -1) {
		lines = append(lines, match[1])
	}
	return strings.NewReplacer("2000-01-01T00:", "", ".000Z", "", `reason="`, "", `"`, "").Replace(strings.Join(lines, "\n"))
}

// forBothKinds runs a test in a bubble, for a guarded job and for a leader job.
func forBothKinds(t *testing.T, name string, test func(t *testing.T, server *fakeServer, l *logbook, isLeader bool)) {
	for kind, isLeader := range map[string]bool{"guarded": false, "leader": true} {
		t.Run(name+"/"+kind, func(t *testing.T) {
			bubble(t, func(t *testing.T, server *fakeServer, l *logbook) { test(t, server, l, isLeader) })
		})
	}
}

// A customWhen has a description that other schedulers can't parse.
type customWhen struct{ When }

func (customWhen) String() string { return "custom" }

// operator returns an observer of the job, which works even if no scheduler is running.
func (s *stage) operator() *Scheduler {
	locks, err := lockkeeper.New(s.server.Memory, lockkeeper.Config{})
	s.must(err)
	s.t.Cleanup(func() { s.must(locks.Close(context.Background())) })
	observer, err := NewObserver(locks, testSchedule, s.job.Name)
	s.must(err)
	return observer
}

func TestSkippedTicksAreLoggedOnce(t *testing.T) {
	t.Parallel()
	start := (*stage).start
	startWith := func(edit func(*Job)) step {
		return func(s *stage) {
			edit(&s.job)
			s.start()
		}
	}
	pause := func(s *stage) { s.must(s.operator().Pause(s.t.Context(), "report", Pause{})) }
	resume := func(s *stage) { s.must(s.operator().Resume(s.t.Context(), "report")) }
	customTimes := func(j *Job) { j.When = customWhen{j.When} }
	const one, two = "first=01:00 last=01:00 count=1 ", "first=01:00 last=02:00 count=2 "
	const paused = "first=01:00 the job was paused, which skips all ticks until it is resumed"
	none := Job{CatchUp: CatchUpNone}
	deadline := Job{CatchUpWithin: 30 * time.Second}
	for _, tt := range []struct {
		name  string
		job   Job
		steps steps
		runs  int // of the four ticks
		want  string
	}{
		{"three healthy schedulers", Job{CatchUp: CatchUpNone, Jitter: ten}, steps{1: start, 2: start}, 4, ""},
		{"short outage without catch-up", none, steps{58: silenceRedis, 66: heal}, 3, one + "missed the catch-up deadline of 5s: Redis was unavailable"},
		{"data loss without catch-up", none, steps{57: emptyRedis}, 3, one + "missed the catch-up deadline of 5s: Redis lost its data; check whether another scheduler ran the job before you trigger it"},
		{"long outage", Job{}, steps{50: silenceRedis, 190: heal}, 2, two + "superseded by a later tick: Redis was unavailable"},
		{"restart within the deadline", deadline, steps{50: stopAll, 89: start}, 4, ""},
		{"restart after the deadline", deadline, steps{50: stopAll, 151: start}, 2, two + "missed the catch-up deadline of 30s: no scheduler was able to start the job"},
		{"long run", Job{}, steps{1: runsTake(130), 2: start, 70: runsTake(1)}, 3, "first=02:00 last=02:00 count=1 superseded by a later tick: the previous run had not finished"},
		{"long run past the deadline", deadline, steps{1: runsTake(160), 70: runsTake(1)}, 2, "first=02:00 last=03:00 count=2 missed the catch-up deadline of 30s: the previous run had not finished"},
		{"min_hold", Job{MinHold: 190 * time.Second}, nil, 2, "first=02:00 last=03:00 count=2 superseded by a later tick: the previous run's min_hold had not elapsed"},
		{"long pause", Job{}, steps{30: pause}, 0, paused},
		{"short pause", Job{}, steps{59: pause, 61: resume}, 3, paused},
		{"pause between ticks", Job{}, steps{30: pause, 50: resume}, 4, ""},
		{"pause without a scheduler", Job{}, steps{20: stopAll, 30: pause, 130: resume, 140: start}, 2, paused},
		{"the same after a run", Job{}, steps{90: stopAll, 100: pause, 130: resume, 190: start}, 3, strings.Replace(paused, "01:00", "02:00", 1)},
		{"the same between ticks", Job{}, steps{90: stopAll, 100: pause, 110: resume, 130: start}, 4, ""},
		{"resume without a pause", Job{}, steps{20: stopAll, 70: resume, 80: start}, 4, ""},
		{"new times for a custom When", Job{}, steps{30: reload(customTimes), 90: stopAll, 125: startWith(editTimes)}, 3, "after=01:00 the job's scheduled times have changed, which skips the missed ticks, if any, of: custom"},
		{"new times", Job{}, steps{50: stopAll, 125: startWith(editTimes)}, 2, two + "the job's scheduled times have changed"},
		{"rollback", Job{}, steps{30: reload(commentOut), 130: reload(rollBack)}, 2, two + absentReason},
		{"rename", none, steps{30: startWith(editName), 200: reload(rollBack)}, 4, ""},
	} {
		forBothKinds(t, tt.name, func(t *testing.T, server *fakeServer, _ *logbook, isLeader bool) {
			s := newStage(t, server, tt.job, isLeader)
			defer s.close()
			s.start()
			s.play(tt.steps)
			s.at(290)
			assert.Equal(t, skipsIn(&s.output), tt.want)
			assert.Equal(t, strings.Count(s.String(), "run ok"), tt.runs)
		})
	}
}

func TestTickSkippedAfterRepeatedCrashesIsLogged(t *testing.T) {
	bubble(t, func(t *testing.T, server *fakeServer, _ *logbook) {
		s := newStage(t, server, Job{}, true)
		defer s.close()
		s.start()
		s.at(65)
		killAll(s)
		server.do(t, "HSET", stageState, "lost", "4")
		s.at(125)
		s.start()
		s.at(170)
		const want = "first=02:00 last=02:00 count=1 too many schedulers in a row have crashed while running the job"
		assert.Equal(t, skipsIn(&s.output), want)
	})
}

func TestSkippedTickDoesNotRunAfterDeadlineIsRaised(t *testing.T) {
	t.Parallel()
	raise := func(j *Job) { j.CatchUp = CatchUpOne }
	start := (*stage).start
	tests := map[string]steps{
		"reload":    {80: reload(raise)},
		"restart":   {75: stopAll, 78: func(s *stage) { raise(&s.job) }, 80: start},
		"rename":    {75: stopAll, 78: func(s *stage) { raise(&s.job); editName(&s.job) }, 80: start},
		"data loss": {72: emptyRedis, 80: reload(raise)},
	}
	for name, change := range tests {
		forBothKinds(t, name, func(t *testing.T, server *fakeServer, _ *logbook, isLeader bool) {
			s := newStage(t, server, Job{CatchUp: CatchUpNone}, isLeader)
			defer s.close()
			s.start()
			s.play(steps{50: stopAll, 70: start})
			s.at(71)
			require.Contains(t, skipsIn(&s.output), "first=01:00 last=01:00")

			s.play(change)

			s.at(119)
			assert.Equal(t, strings.Count(s.String(), "run ok"), 0)
			s.at(170)
			assert.Equal(t, strings.Count(s.String(), "run ok"), 1, "the next tick runs")
		})
	}
}

// During a deploy that changes catch_up, one scheduler may skip a tick that another has already decided to run.
func TestTickIsEitherClaimedOrRecordedAsMissed(t *testing.T) {
	t.Parallel()
	for name, isClaimFirst := range map[string]bool{"claim first": true, "record first": false} {
		forBothKinds(t, name, func(t *testing.T, server *fakeServer, l *logbook, isLeader bool) {
			ctx := t.Context()
			locks, err := lockkeeper.New(server.Memory, lockkeeper.Config{})
			require.NoError(t, err)
			defer locks.Close(ctx)
			scheduler, err := New(locks, Config{Name: testSchedule}, l.job("a", Job{Name: "report", When: Every(time.Minute), Leader: isLeader}, 0))
			require.NoError(t, err)
			r := scheduler.job("report")
			seen, err := r.join(ctx)
			require.NoError(t, err)
			time.Sleep(70 * time.Second)
			run, err := r.next(ctx)
			require.NoError(t, err)
			lease, err := r.lock.Try(ctx)
			require.NoError(t, err)

			if isClaimFirst {
				_, err = r.claim(ctx, lease, &run)
				require.NoError(t, err)
			}
			isRecorded, err := r.store.RecordMissed(ctx, r.Name, run.Number, seen)
			require.NoError(t, err)
			isClaimed, err := r.claim(ctx, lease, &run) // idempotent
			require.NoError(t, err)

			assert.Equal(t, isRecorded, !isClaimFirst)
			assert.Equal(t, isClaimed, isClaimFirst)
		})
	}
}

func TestFastClockDoesNotSkipTickForOtherSchedulers(t *testing.T) {
	tick := time.Date(2000, 1, 1, 0, 1, 0, 0, time.UTC)
	job := Job{When: Every(time.Minute), CatchUp: CatchUpNone}
	state := jobstore.State{DoneUntil: tick.Add(-time.Minute).UnixMilli(), NowMicros: tick.Add(-time.Second).UnixMicro()}

	run := job.next(state, tick.Add(6*time.Second))

	assert.Equal(t, job.lastTickIn(run.missed).Kind, "")
}
