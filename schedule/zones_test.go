package schedule

import (
	"encoding/binary"
	"fmt"
	"math/rand/v2"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule/internal/cron"
)

// utcPlus returns the zone Test/Town according to a time zone database that gives it this offset.
func utcPlus(hours float64) *time.Location { return time.FixedZone("Test/Town", int(hours*3600)) }

// zoneWithDSTFrom returns the zone Test/Town according to a database that moves it from UTC to UTC+1 permanently.
func zoneWithDSTFrom(t *testing.T, transition time.Time) *time.Location {
	t.Helper()
	// The format is defined in RFC 8536.
	const transitions, types, names = 1, 2, "WIN\x00SUM\x00"
	data := append([]byte("TZif"), make([]byte, 16)...)
	for _, n := range []uint32{0, 0, 0, transitions, types, uint32(len(names)), uint32(transition.Unix())} {
		data = binary.BigEndian.AppendUint32(data, n)
	}
	data = append(data, 1)                      // the transition is to type 1
	data = append(data, 0, 0, 0, 0, 0, 0)       // type 0: offset 0, no DST, name at 0
	data = append(data, 0, 0, 0x0e, 0x10, 1, 4) // type 1: offset 3600, DST, name at 4

	loc, err := time.LoadLocationFromTZData("Test/Town", append(data, names...))
	require.NoError(t, err)
	return loc
}

// nightlyIn returns a job that is due at 02:30 local time.
func nightlyIn(loc *time.Location) Job {
	return Job{Name: "report", When: Cron("30 2 * * *", loc), Run: doNothing}
}

func TestTickRunsOnceIfZoneDatabasesDiffer(t *testing.T) {
	testcost.Bulk(t)
	type cronJob struct {
		expr     string
		isLeader bool
		wantRuns int // from 00:59 to 03:41 UTC
	}
	specs := []cronJob{
		{expr: "30 2 * * *", wantRuns: 1},
		{expr: "30 2 * * *", isLeader: true, wantRuns: 1},
		{expr: "30 2,3 * * *", wantRuns: 2},
		{expr: "0 */3 * * *", wantRuns: 1},
		{expr: "30 * * * *", wantRuns: 3},
		{expr: "*/20 2-3 * * *", wantRuns: 6},
	}
	if testing.Short() { // each job is polled for hours
		specs = specs[:1]
	}

	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		sleepUntil(59 * time.Minute)
		var runs []*runLog
		for range specs {
			runs = append(runs, newRunLog())
		}
		start := func(host string, loc *time.Location) *process {
			var jobs []Job
			for i, spec := range specs {
				job := Job{Name: fmt.Sprint("report-", i), When: Cron(spec.expr, loc), Leader: spec.isLeader}
				jobs = append(jobs, runs[i].track(host, job, noWork))
			}
			return startProcess(t, server, host, noSkew, jobs...)
		}

		defer start("east", utcPlus(1)).stop() // reaches each local time an hour before west
		defer start("west", utcPlus(0)).stop()
		sleepUntil(3*time.Hour + 41*time.Minute)

		for i, spec := range specs {
			got := runs[i].drain()
			assert.Equal(t, strings.Count(got, "@"), spec.wantRuns, spec, got)
		}
	})
}

// Resuming a job advances its last tick, but not that tick's local time.
func TestResumeDoesNotRepeatTickIfZoneDatabasesDiffer(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		east := startProcess(t, server, "east", noSkew, runs.track("east", nightlyIn(utcPlus(2)), noWork))
		defer east.stop()
		defer startProcess(t, server, "west", noSkew, runs.track("west", nightlyIn(utcPlus(1)), noWork)).stop()
		sleepUntil(40 * time.Minute)

		require.NoError(t, east.scheduler.Pause(t.Context(), "report", Pause{}))
		require.NoError(t, east.scheduler.Resume(t.Context(), "report"))
		sleepUntil(100 * time.Minute)

		runs.assertNew(t, "east 30m0s@30m0s")
	})
}

// Redis loses a finished tick. The only scheduler that remembers it has a database in which it is still to come.
func TestTickFromOtherZoneDatabaseSurvivesDataLoss(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		east := startProcess(t, server, "east", noSkew, runs.track("east", nightlyIn(utcPlus(2)), noWork))
		defer startProcess(t, server, "west", noSkew, runs.track("west", nightlyIn(utcPlus(1)), noWork)).stop()
		time.Sleep(time.Hour)

		east.stop()
		server.Flush()
		defer startProcess(t, server, "late", noSkew, runs.track("late", nightlyIn(utcPlus(1)), noWork)).stop()
		time.Sleep(40 * time.Minute)

		runs.assertNew(t, "east 30m0s@30m0s")
	})
}

// The last tick of a job with a time zone is stored with a later time. That must not hide the ticks of a new When.
func TestNewTimesApplyRightAfterZonedTick(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		a := startProcess(t, server, "a", noSkew, runs.track("a", nightlyIn(utcPlus(2)), noWork))
		sleepUntil(40 * time.Minute)

		rescheduled := Job{Name: "report", When: Cron("45,50 2 * * *", utcPlus(2))}
		b := startProcess(t, server, "b", noSkew, runs.track("b", rescheduled, noWork))
		sleepUntil(47 * time.Minute)
		a.stop()
		sleepUntil(57 * time.Minute)
		b.stop()

		runs.assertNew(t, "a 30m0s@30m0s, b 45m0s@45m0s, b 50m0s@50m0s")
	})
}

// The new leader repeats the run immediately, although its own database has the tick an hour later.
func TestInterruptedTickIsRepeatedIfZoneDatabasesDiffer(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, runs *runLog) {
		eastJob, westJob := nightlyIn(utcPlus(2)), nightlyIn(utcPlus(1))
		eastJob.Leader, westJob.Leader = true, true
		east := startProcess(t, server, "east", noSkew, runs.track("east", eastJob, time.Minute))
		time.Sleep(time.Minute)
		defer startProcess(t, server, "west", noSkew, runs.track("west", westJob, time.Minute)).stop()

		sleepUntil(30*time.Minute + 10*time.Second)
		east.stop()
		time.Sleep(70 * time.Minute)

		runs.assertNew(t, "east 30m0s@30m0s, west 30m0s@30m10s")
	})
}

func TestZoneDisagreementIsReportedInAdvance(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		logs := new(logBuffer)
		start := func(name string, loc *time.Location) *process {
			p := newProcess(t, server, name, noSkew,
				Job{Name: "nightly", When: Cron("30 2 * * *", loc), Run: doNothing},
				Job{Name: "hourly", When: Cron("30 * * * *", loc), Run: doNothing})
			p.setLogger(logs.logger())
			return p.start()
		}
		transition := time.Date(2000, 1, 31, 1, 0, 0, 0, time.UTC)

		a := start("a", zoneWithDSTFrom(t, transition))
		defer a.stop()
		defer start("b", zoneWithDSTFrom(t, transition)).stop()
		time.Sleep(time.Minute)
		assert.Equal(t, jobStatus(t, a.scheduler).Instants, nil)
		assert.NotContains(t, logs.String(), "time zone")

		outdated := start("c", utcPlus(0))
		time.Sleep(time.Minute)
		jobs := requireStatus(t, a.scheduler).Jobs
		const want = "&[2000-01-31 01:30 UTC on a and b 2000-01-31 02:30 UTC on c]"
		assert.Equal(t, fmt.Sprint(jobs[0].Instants), want)
		assert.Equal(t, jobs[1].Instants, nil, "the hourly job is unaffected")
		assert.Equal(t, strings.Count(logs.String(), "time zone databases differ"), 3, "once each by a, b and c", logs)
		assert.Contains(t, logs.String(), "2000-01-31 02:30 UTC on c")

		outdated.stop()
		time.Sleep(time.Minute)
		assert.Equal(t, jobStatus(t, a.scheduler).Instants, nil)
	})
}

// A scheduler that has stopped doesn't report its time zone offsets, but its runs reveal them.
func TestZoneDisagreementIsInferredFromRuns(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		old := startProcess(t, server, "old", noSkew, nightlyIn(utcPlus(2)))
		sleepUntil(35 * time.Minute)
		old.stop()
		current := startProcess(t, server, "new", noSkew, nightlyIn(utcPlus(1)))

		sleepUntil(50 * time.Minute)
		instants := jobStatus(t, current.scheduler).Instants
		assert.Equal(t, fmt.Sprint(instants), "&[2000-01-01 00:30 UTC on old 2000-01-01 01:30 UTC on new]")

		current.stop()
		sleepUntil(25*time.Hour + 29*time.Minute)
		restarted := startProcess(t, server, "new", noSkew, nightlyIn(utcPlus(1)))
		defer restarted.stop()
		time.Sleep(2 * time.Minute)
		assert.Equal(t, jobStatus(t, restarted.scheduler).Instants, nil, "after a run at the expected time")
	})
}

// Whatever the hosts' databases, and whichever host is up, no local time runs twice and the ticks continue.
func TestNoLocalTimeTwice(t *testing.T) {
	testcost.Bulk(t)
	const day = 24 * time.Hour
	berlin, london := loadZone(t, "Europe/Berlin"), loadZone(t, "Europe/London")
	exprs := []string{"30 2 * * *", "0 0,12 * * *", "30 2,3 * * *", "*/15 2 * * *", "*/20 8-17 * * *", "15 1-3 * * MON-FRI"}
	seeds := 40
	if testing.Short() {
		seeds = 10
	}

	for _, seed := range testcost.Seeds(t, seeds) {
		runCase(t, fmt.Sprint("seed ", seed), func(t *testing.T, server *fakeServer, _ *runLog) {
			rng := rand.New(rand.NewPCG(seed, 3))
			time.Sleep(time.Duration(80+rng.IntN(220)) * day) // March to October
			changing := zoneWithDSTFrom(t, time.Now().Add(time.Duration(rng.IntN(20*24))*time.Hour))
			zones := []*time.Location{berlin, london, utcPlus(0), utcPlus(1), utcPlus(2), utcPlus(0.5), changing}
			expr := exprs[rng.IntN(len(exprs))]

			var hosts []*process
			crons := make(map[*process]*cron.Expr)
			for i := range 3 {
				offsets := cron.Parse(expr, zones[rng.IntN(len(zones))]).OffsetsAt(time.Now())
				parsed := Cron(expr, utcPlus(0)).(*cron.Expr).With(offsets) // the zone has the same name on all hosts
				host := newProcess(t, server, fmt.Sprint(i), noSkew, Job{Name: "report", When: parsed, Run: doNothing})
				defer host.closeClient()
				hosts = append(hosts, host)
				crons[host] = parsed
			}

			var previous int64
			var trace []string
			for end := time.Now().Add(20 * day); time.Now().Before(end); {
				host := hosts[rng.IntN(len(hosts))]
				if othersAreUp := rng.IntN(4) > 0; othersAreUp { // the earliest host wins
					for _, other := range hosts {
						if nextRun(t, other).startAt.Before(nextRun(t, host).startAt) {
							host = other
						}
					}
				}

				scheduled := runNextTick(t, host)

				local := crons[host].LocalTime(scheduled.Unix())
				clock := time.Unix(local, 0).UTC().Format("Mon 15:04")
				trace = append(trace, fmt.Sprintf("host %s: %s is %s\n", host.name, scheduled, clock))
				require.Greater(t, local, previous, "local times must increase", trace[max(0, len(trace)-5):])
				previous = local
			}
			assert.GreaterOrEqual(t, len(trace), 10, "the ticks must continue")
		})
	}
}

func nextRun(t *testing.T, p *process) plannedRun {
	t.Helper()
	run, err := p.scheduler.job("report").readPlan(t.Context())
	require.NoError(t, err)
	return run
}

// runNextTick waits for the next tick of a process that wasn't started, claims and finishes it, and returns its time.
func runNextTick(t *testing.T, p *process) time.Time {
	time.Sleep(time.Until(nextRun(t, p).startAt))
	run := nextRun(t, p)
	runner := p.scheduler.job("report")
	lease, err := runner.lock.Try(t.Context())
	require.NoError(t, err)

	execution := runner.newExecution(run, lease)
	isClaimed, err := execution.claim(t.Context())
	require.NoError(t, err)
	require.True(t, isClaimed, "a due tick must be granted", run.scheduled)

	require.NoError(t, execution.finish(t.Context(), OK, nil, noRetry))
	require.NoError(t, lease.Release(t.Context()))
	return time.UnixMilli(run.Number).UTC()
}

// The caller's own database doesn't count, because it won't run the tick.
func TestStatusUsesZoneDatabasesOfRunningSchedulers(t *testing.T) {
	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		reader := newProcess(t, server, "reader", noSkew, nightlyIn(utcPlus(1)))
		defer reader.closeClient()
		assertNext := func(want time.Duration, wantInstants string) {
			t.Helper()
			status := jobStatus(t, reader.scheduler)
			assert.Equal(t, status.Next.Sub(clockStart), want)
			assert.Equal(t, fmt.Sprint(status.Instants), wantInstants)
		}

		defer startProcess(t, server, "east", noSkew, nightlyIn(utcPlus(2))).stop()
		time.Sleep(time.Minute)
		assertNext(30*time.Minute, "<nil>")

		defer startProcess(t, server, "west", noSkew, nightlyIn(utcPlus(1))).stop()
		time.Sleep(time.Minute)
		assertNext(30*time.Minute, "&[2000-01-01 00:30 UTC on east 2000-01-01 01:30 UTC on west]")

		time.Sleep(40 * time.Minute) // today's tick has run
		assertNext(24*time.Hour+30*time.Minute, "&[2000-01-02 00:30 UTC on east 2000-01-02 01:30 UTC on west]")
	})
}
