package schedulecmd

import (
	"encoding/json"
	"fmt"
	"math/rand/v2"
	"os"
	"slices"
	"strconv"
	"strings"
	"syscall"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// fleetTicks sets how many runs of each job kind TestScheduleFleet schedules; 2000 take six minutes.
const fleetTicks = "LOCKKEEPER_FLEET_TICKS"

// A scenario configures TestScheduleFleet. The interval exceeds the clock skew plus the takeover time, so that a
// single kill doesn't coalesce a run with the next.
type scenario struct {
	jobs, ticks     int // of each kind
	every           time.Duration
	maxSkew         time.Duration
	maxKillInterval time.Duration
	ttl             time.Duration
}

func fleetScenario(t *testing.T) scenario {
	t.Helper()
	text := os.Getenv(fleetTicks)
	if text == "" {
		return scenario{
			jobs: 10, ticks: 1, every: 4 * time.Second,
			maxSkew: 500 * time.Millisecond, maxKillInterval: 500 * time.Millisecond, ttl: 2 * time.Second,
		}
	}

	n, err := strconv.Atoi(text)
	require.NoError(t, err, fleetTicks)
	return scenario{
		jobs: 100, ticks: (n + 99) / 100, every: 15 * time.Second,
		maxSkew: 3 * time.Second, maxKillInterval: 6 * time.Second, ttl: 3 * time.Second,
	}
}

// Five schedulers with skewed clocks are stopped or killed at random, and replaced. Each run of a guarded job starts
// at most once. Each run of a leader job completes, and repeats only if its scheduler was killed or lost the lock
// before it recorded the result. TestFleet in package schedule does the same at a larger scale, in simulated time.
func TestScheduleFleet(t *testing.T) {
	testcost.Long(t, "the fleet of processes")
	t.Parallel()
	sc := fleetScenario(t)
	var jobs strings.Builder
	for i := range sc.jobs {
		for kind, leader := range map[string]bool{"guarded": false, "leader": true} {
			name := fmt.Sprint(kind, i)
			record := name + " $LOCKKEEPER_SCHEDULED $PPID >> OUT"
			script := "echo begin " + record + "; sleep 0.6; echo end " + record
			const format = "  - {name: %s, every: %s, leader: %t, jitter: 1s, shell: '%s'}\n"
			fmt.Fprintf(&jobs, format, name, sc.every, leader, script)
		}
	}
	f := newFleet(t, jobs.String()+fmt.Sprintf("ttl: %s\n", sc.ttl))

	rnd := rand.New(rand.NewPCG(6, 6))
	begin := func() *clitest.Process {
		skew := time.Duration(rnd.Int64N(int64(2*sc.maxSkew))) - sc.maxSkew
		return f.start(clitest.ClockAhead + "=" + skew.String())
	}
	var schedulers [5]*clitest.Process
	for i := range schedulers {
		schedulers[i] = begin()
	}

	first := time.Now().Add(sc.maxSkew).Truncate(sc.every).Add(sc.every) // no process has missed it
	last := first.Add(time.Duration(sc.ticks-1) * sc.every)
	kills := 0
	for time.Now().Before(last.Add(sc.maxSkew + 1500*time.Millisecond)) {
		time.Sleep(time.Duration(rnd.Int64N(int64(sc.maxKillInterval))))
		i := rnd.IntN(len(schedulers))
		if at := f.lastToWrite(schedulers[:]); at >= 0 && kills%3 > 0 { // prefer one that may be running a job
			i = at
		}
		schedulers[i].SignalAndWait([]syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[rnd.IntN(2)])
		schedulers[i] = begin()
		kills++
	}

	var end *status
	f.waitForStatus("the last tick of each job is done, or a later one", func(s *status) bool {
		end = s
		return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool {
			hasReached := func(r *schedule.Run) bool { return r != nil && !r.Scheduled.Before(last) }
			isOver := hasReached(j.Succeeded) || (!j.Leader && (hasReached(j.Latest) || hasReached(j.Interrupted)))
			return !isOver || (j.Running != nil && !j.Running.Scheduled.After(last))
		})
	})
	f.assertRuns(sc, end, first, kills)
}

// lastToWrite returns the index of the process that most recently began or ended a run, or -1.
func (f *fleet) lastToWrite(processes []*clitest.Process) int {
	f.t.Helper()
	lines := f.outputLines()
	return slices.IndexFunc(processes, func(process *clitest.Process) bool {
		return strings.HasSuffix(lines[len(lines)-1], fmt.Sprint(" ", process.Cmd.Process.Pid))
	})
}

// assertRuns compares the output of each scheduled run with its job's history.
func (f *fleet) assertRuns(sc scenario, end *status, first time.Time, kills int) {
	f.t.Helper()
	begins, ends := make(map[string]int), make(map[string]int) // by job and tick
	for _, line := range f.outputLines() {
		part := strings.Fields(line)
		require.Len(f.t, part, 4, line)
		count := begins
		if part[0] == "end" {
			count = ends
		}
		count[part[1]+" "+part[2]]++
	}

	var interrupted, twice, coalesced int
	for i := range end.Jobs {
		j := &end.Jobs[i]
		outcomes := f.outcomes(j)
		for n := range sc.ticks {
			at := first.Add(time.Duration(n) * sc.every)
			id := j.Name + " " + at.UTC().Format(time.RFC3339Nano)
			history := outcomes[at.UnixMilli()]
			succeeded := strings.Count(history, "ok")
			aborted := strings.Count(history, "stopped") + strings.Count(history, "lost")
			interrupted += aborted

			switch {
			case !j.Leader && succeeded+aborted == 1 && begins[id] <= 1 && ends[id] >= succeeded:
			case j.Leader && succeeded == 1 && ends[id] >= 1 && ends[id] <= 1+aborted:
				twice += ends[id] - 1
			case succeeded == 0 && (j.Leader || history == "" && begins[id] == 0) && isCoalesced(j, at, outcomes):
				coalesced++ // one scheduler after another was killed or too slow, until the next run was due
			default:
				status, _ := json.Marshal(j) // it was decoded from JSON
				f.t.Errorf("%s: got %d starts, %d ends and history %q, want one run; status at %s: %s",
					id, begins[id], ends[id], history, end.At, status)
			}
		}
	}

	// How many runs are coalesced depends on the host, so only the long scenario has a limit. One scheduler leads all
	// jobs, so a single delay can affect a run of each.
	if sc.ticks > 1 {
		assert.LessOrEqual(f.t, coalesced, max(sc.jobs, sc.jobs*sc.ticks/20), "coalesced runs")
	}
	f.t.Logf("%d runs of each kind, %d schedulers stopped; %d runs interrupted, %d repeated, %d coalesced",
		sc.jobs*sc.ticks, kills, interrupted, twice, coalesced)
}

// isCoalesced reports whether a later run replaced a missed one. For a leader job, that run must have succeeded.
func isCoalesced(j *schedule.JobStatus, at time.Time, outcomes map[int64]string) bool {
	for tick, outcome := range outcomes {
		if tick > at.UnixMilli() && (!j.Leader || strings.Contains(outcome, "ok")) {
			return true
		}
	}
	return false
}

// outcomes returns the outcomes of a job's runs, by scheduled time in Unix milliseconds.
func (f *fleet) outcomes(j *schedule.JobStatus) map[int64]string {
	f.t.Helper()
	var runs []schedule.Run
	err := json.Unmarshal([]byte(f.schedule("history "+j.Name, "--json", "--runs", "100").Stdout), &runs)
	require.NoError(f.t, err)
	isInterrupted := func(r schedule.Run) bool { return r.Fence == j.Interrupted.Fence }
	if j.Interrupted != nil && !slices.ContainsFunc(runs, isInterrupted) {
		j.Interrupted.Outcome = schedule.Lost // as the next run will record it
		runs = append(runs, *j.Interrupted)
	}

	list := make(map[int64]string)
	for _, r := range runs {
		list[r.Scheduled.UnixMilli()] += string(r.Outcome) + " "
	}
	return list
}
