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
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule"
)

// fleetTicks has for how many ticks of each kind TestScheduleFleet runs; 2000 take six minutes.
const fleetTicks = "LOCKKEEPER_FLEET_TICKS"

// A scenario is what TestScheduleFleet does. Every is longer than what two clocks can differ and a
// takeover can take together, so that one strike folds no tick into the next.
type scenario struct {
	jobs, ticks int // of each kind
	every       time.Duration
	ahead       time.Duration // clocks are off by up to this
	strikes     time.Duration // between two of them, at most
	ttl         time.Duration
}

func scenarioOf(t *testing.T) scenario {
	t.Helper()
	text := os.Getenv(fleetTicks)
	if text == "" {
		return scenario{jobs: 10, ticks: 1, every: 4 * time.Second, ahead: 500 * time.Millisecond, strikes: 500 * time.Millisecond, ttl: 2 * time.Second}
	}
	n, err := strconv.Atoi(text)
	require.NoError(t, err, fleetTicks)
	return scenario{jobs: 100, ticks: (n + 99) / 100, every: 15 * time.Second, ahead: 3 * time.Second, strikes: 6 * time.Second, ttl: 3 * time.Second}
}

// TestScheduleFleet: five processes with clocks that are off are stopped and killed at random, and
// others started in their place. Each guarded tick is begun by one of them, once. Each tick of a
// leader is done; twice only if its process was killed or lost the lock before it could tell. TestFleet
// of package schedule has the same in simulated time, with more of everything.
func TestScheduleFleet(t *testing.T) {
	testcost.Long(t, "the fleet of processes")
	t.Parallel()
	sc := scenarioOf(t)
	var jobs strings.Builder
	for i := range sc.jobs {
		for kind, leader := range map[string]bool{"guarded": false, "leader": true} {
			name := fmt.Sprint(kind, i)
			fmt.Fprintf(&jobs, "  - {name: %s, every: %s, leader: %t, jitter: 1s, shell: 'echo begin %s $LOCKKEEPER_SCHEDULED $PPID >> OUT; sleep 0.6; echo end %s $LOCKKEEPER_SCHEDULED $PPID >> OUT'}\n",
				name, sc.every, leader, name, name)
		}
	}
	f := newFleet(t, jobs.String()+fmt.Sprintf("ttl: %s\n", sc.ttl))
	rnd := rand.New(rand.NewPCG(6, 6))
	begin := func() *clitest.Process {
		return f.starts(fmt.Sprintf("%s=%s", clitest.ClockAhead, time.Duration(rnd.Int64N(int64(2*sc.ahead)))-sc.ahead))
	}
	var fleet [5]*clitest.Process
	for i := range fleet {
		fleet[i] = begin()
	}
	first := time.Now().Add(sc.ahead).Truncate(sc.every).Add(sc.every) // no process has missed it
	last := first.Add(time.Duration(sc.ticks-1) * sc.every)
	strikes := 0
	for time.Now().Before(last.Add(sc.ahead + 1500*time.Millisecond)) {
		time.Sleep(time.Duration(rnd.Int64N(int64(sc.strikes))))
		i := rnd.IntN(len(fleet))
		if at := f.lastToWrite(fleet[:]); at >= 0 && strikes%3 > 0 { // it may be in the middle of something
			i = at
		}
		fleet[i].SignalAndWait([]syscall.Signal{syscall.SIGTERM, syscall.SIGKILL}[rnd.IntN(2)])
		fleet[i] = begin()
		strikes++
	}
	var end *status
	f.until("the last tick of each job is done, or a later one", func(s *status) bool {
		end = s
		return !slices.ContainsFunc(s.Jobs, func(j schedule.JobStatus) bool {
			hasReached := func(r *schedule.Run) bool { return r != nil && !r.Scheduled.Before(last) }
			isOver := hasReached(j.Succeeded) || (!j.Leader && (hasReached(j.Latest) || hasReached(j.Interrupted)))
			return !isOver || (j.Running != nil && !j.Running.Scheduled.After(last))
		})
	})
	f.judge(sc, end, first, strikes)
}

// lastToWrite returns which of some processes was the last to begin or end a run, or -1.
func (f *fleet) lastToWrite(processes []*clitest.Process) int {
	f.t.Helper()
	lines := f.written()
	return slices.IndexFunc(processes, func(process *clitest.Process) bool {
		return strings.HasSuffix(lines[len(lines)-1], fmt.Sprint(" ", process.Cmd.Process.Pid))
	})
}

// judge looks at each tick.
func (f *fleet) judge(sc scenario, end *status, first time.Time, strikes int) {
	f.t.Helper()
	begins, ends := make(map[string]int), make(map[string]int) // by job and tick
	for _, line := range f.written() {
		part := strings.Fields(line)
		require.Len(f.t, part, 4, line)
		count := begins
		if part[0] == "end" {
			count = ends
		}
		count[part[1]+" "+part[2]]++
	}
	cut, twice, folded := 0, 0, 0
	for i := range end.Jobs {
		j := &end.Jobs[i]
		outcomes := f.outcomes(j)
		for n := range sc.ticks {
			at := first.Add(time.Duration(n) * sc.every)
			id := j.Name + " " + at.UTC().Format(time.RFC3339Nano)
			was := outcomes[at.UnixMilli()]
			ok, cuts := strings.Count(was, "ok"), strings.Count(was, "stopped")+strings.Count(was, "lost")
			cut += cuts
			switch {
			case !j.Leader && ok+cuts == 1 && begins[id] <= 1 && ends[id] >= ok:
			case j.Leader && ok == 1 && ends[id] >= 1 && ends[id] <= 1+cuts:
				twice += ends[id] - 1
			case ok == 0 && (j.Leader || was == "" && begins[id] == 0) && isFolded(j, at, outcomes):
				folded++ // one process after the other was struck or too slow, until the next tick
			default:
				status, _ := json.Marshal(j) // it was JSON before
				f.t.Errorf("%s was begun %d times and ended %d times; its history has %q; its status at %s: %s", id, begins[id], ends[id], was, end.At, status)
			}
		}
	}
	// How many are folded depends on the machine, so only the long run has a limit.
	if sc.ticks > 1 && folded > max(sc.jobs, sc.jobs*sc.ticks/20) { // one process leads all jobs, and so their ticks share their fate
		f.t.Errorf("%d ticks were folded into the next", folded)
	}
	f.t.Logf("%d ticks of each kind, %d processes ended; %d runs cut short, %d done twice, %d folded into the next", sc.jobs*sc.ticks, strikes, cut, twice, folded)
}

// isFolded reports whether a later tick has run in the place of a missed one, and for a leader, was done.
func isFolded(j *schedule.JobStatus, at time.Time, outcomes map[int64]string) bool {
	for tick, outcome := range outcomes {
		if tick > at.UnixMilli() && (!j.Leader || strings.Contains(outcome, "ok")) {
			return true
		}
	}
	return false
}

// outcomes returns how the runs of a job have ended, by their tick.
func (f *fleet) outcomes(j *schedule.JobStatus) map[int64]string {
	f.t.Helper()
	var runs []schedule.Run
	err := json.Unmarshal([]byte(f.schedule("history "+j.Name, "--json", "--runs", "100").Stdout), &runs)
	require.NoError(f.t, err)
	if cut := j.Interrupted; cut != nil && !slices.ContainsFunc(runs, func(r schedule.Run) bool { return r.Fence == cut.Fence }) {
		cut.Outcome = schedule.Lost // as the next run will tell
		runs = append(runs, *cut)
	}
	list := make(map[int64]string)
	for _, r := range runs {
		list[r.Scheduled.UnixMilli()] += string(r.Outcome) + " "
	}
	return list
}
