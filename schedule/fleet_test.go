package schedule

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// Despite random faults, each guarded tick starts at most once and no takeover loses a tick. A leader's tick completes
// only once, unless its process can't record the result. If runs may finish, a shutdown loses no guarded tick.
func TestFleet(t *testing.T) {
	ticks := 600
	if testing.Short() {
		ticks = 100
	}

	withFakeClock(t, func(t *testing.T, server *fakeServer, _ *runLog) {
		f := newFleet(t, server)
		f.jobsOf = func(p *process) []Job {
			return fleetJobs(func(ctx context.Context, tick Tick) error { return f.work(ctx, p, tick) })
		}

		f.run(time.Duration(ticks) * fleetInterval)
		f.check(ticks)
		f.assertNoViolations()
	})
}

const (
	fleetInterval            = 40 * time.Second // between ticks
	fleetMaxRunTime          = 5 * time.Second
	fleetMaxSkew             = 3 * time.Second
	fleetMaxLatency          = 20 * time.Millisecond
	fleetMaxFaultInterval    = 30 * time.Second
	fleetMaxPartitionSeconds = 25
)

// A fleet runs jobs on five processes with skewed clocks and a slow network. It keeps
// stopping, killing, partitioning and replacing them at random.
type fleet struct {
	t        *testing.T
	server   *fakeServer
	jobsOf   func(*process) []Job
	slots    [5]*process // nil until a process is replaced
	exiting  sync.WaitGroup
	restarts chan *process
	created  map[string]*process // all processes so far, by name

	mu           sync.Mutex
	rng          *rand.Rand
	active       map[string]*process // the process that is running each job
	starts       map[int64]int       // of the guarded job, by tick
	effects      map[int64][]effect  // of the leader job, by tick
	partitionEnd map[*process]time.Time
	violations   []string
}

func newFleet(t *testing.T, server *fakeServer) *fleet {
	return &fleet{
		t:            t,
		rng:          rand.New(rand.NewPCG(6+testcost.Seeds(t, 1)[0], 5)),
		server:       server,
		created:      make(map[string]*process),
		restarts:     make(chan *process),
		active:       make(map[string]*process),
		starts:       make(map[int64]int),
		effects:      make(map[int64][]effect),
		partitionEnd: make(map[*process]time.Time),
	}
}

func (f *fleet) assertNoViolations() {
	const maxReported = 20
	for _, violation := range f.violations[:min(len(f.violations), maxReported)] {
		f.t.Error(violation)
	}
}

// An effect is the completed work of one run.
type effect struct {
	by             *process
	wasPartitioned bool
}

func (f *fleet) reportf(format string, args ...any) {
	f.violations = append(f.violations, fmt.Sprintf(format, args...))
}

// randomInt returns a number below n. Which goroutine gets which number depends on their order.
func (f *fleet) randomInt(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rng.IntN(n)
}

func (f *fleet) randomDuration(limit time.Duration) time.Duration {
	return time.Duration(f.randomInt(int(limit)))
}

// work is the Run of both jobs. It takes a random time, and has its effect at the end.
func (f *fleet) work(ctx context.Context, p *process, tick Tick) error {
	number := tick.Scheduled.UnixMilli()
	duration := f.randomDuration(fleetMaxRunTime)

	f.mu.Lock()
	if p.dead.Load() {
		f.mu.Unlock()
		return errDead
	}
	if other := f.active[tick.Job]; other != nil && !other.dead.Load() {
		f.reportf("%s job: got concurrent runs on %s and %s, want one at a time", tick.Job, other.name, p.name)
	}
	f.active[tick.Job] = p
	if tick.Job == "guarded" {
		f.starts[number]++
	}
	f.mu.Unlock()

	if p.scheduler.cfg.FinishRuns {
		var unbind context.CancelFunc
		ctx, unbind = tick.Lease.Bind(context.WithoutCancel(ctx))
		defer unbind()
	}
	err := sleep(ctx, duration)

	f.mu.Lock()
	defer f.mu.Unlock()
	if p.dead.Load() {
		return errDead
	}
	if f.active[tick.Job] == p {
		f.active[tick.Job] = nil
	}
	if err == nil && tick.Job == "leader" {
		isPartitioned := time.Now().Before(f.partitionEnd[p])
		f.effects[number] = append(f.effects[number], effect{by: p, wasPartitioned: isPartitioned})
	}
	return err
}

func fleetJobs(run func(context.Context, Tick) error) []Job {
	return []Job{
		{Name: "guarded", When: Every(fleetInterval), Run: run},
		{Name: "leader", When: Every(fleetInterval), Run: run, Leader: true},
	}
}

func (f *fleet) start(slot int) {
	skew := f.randomDuration(2*fleetMaxSkew) - fleetMaxSkew
	p := newProcess(f.t, f.server, fmt.Sprint("process ", len(f.created)+1), skew)
	f.created[p.name] = p
	require.NoError(f.t, p.scheduler.Reload(f.jobsOf(p)...))
	p.scheduler.store = jobstore.New(p.locks, testSchedule, MaxRuns)
	p.scheduler.cfg.FinishRuns = len(f.created)%2 == 0 // the settings are mixed, as during a rollout
	if len(f.created)%3 > 0 {
		p.scheduler.cfg.Spread = fleetMaxSkew
	}

	addLatency := func(ctx context.Context, script string) error {
		if err := p.blockIfDead(ctx, script); err != nil {
			return err
		}

		if script == "claim" {
			f.maybeStopDuringClaim(p)
		}

		f.mu.Lock()
		delay := time.Until(f.partitionEnd[p]) // in-flight messages arrive after the partition
		f.mu.Unlock()
		if script != "join" && script != "member" { // these are most of the requests, and decide nothing
			delay = max(0, delay) + f.randomDuration(fleetMaxLatency)
		}
		if delay <= 0 {
			return nil
		}

		if err := sleep(ctx, delay); err != nil {
			return err
		}
		return p.blockIfDead(ctx, script)
	}
	p.conn.before, p.conn.after = addLatency, addLatency
	f.slots[slot] = p.start()
}

// maybeStopDuringClaim sometimes begins a shutdown in a window that is too short for injectFault to hit.
func (f *fleet) maybeStopDuringClaim(p *process) {
	if !p.scheduler.cfg.FinishRuns || f.randomInt(10) > 0 {
		return
	}

	select {
	case f.restarts <- p:
	default:
	}
}

// restartOnRequest replaces the processes that arrive on f.restarts, for the given time.
func (f *fleet) restartOnRequest(duration time.Duration) {
	for timeout := time.After(duration); ; {
		select {
		case <-timeout:
			return
		case p := <-f.restarts:
			if slot := slices.Index(f.slots[:], p); slot >= 0 {
				f.exiting.Go(p.stop)
				f.start(slot)
			}
		}
	}
}

// injectFault partitions, stops or kills a random process, unless it is the last one.
func (f *fleet) injectFault() {
	var live []int
	for slot, p := range f.slots {
		if p != nil {
			live = append(live, slot)
		}
	}
	if len(live) < 2 {
		return
	}

	slot := live[f.randomInt(len(live))]
	p := f.slots[slot]
	switch {
	case f.randomInt(3) == 0:
		f.mu.Lock()
		f.partitionEnd[p] = time.Now().Add(time.Duration(f.rng.IntN(fleetMaxPartitionSeconds)) * time.Second)
		f.mu.Unlock()
	case f.randomInt(2) == 0:
		f.slots[slot] = nil
		f.exiting.Go(p.stop)
	default:
		f.slots[slot] = nil
		f.mu.Lock() // don't kill it between an effect and its entry in f.effects
		p.kill()
		f.mu.Unlock()
		f.exiting.Go(p.reap)
	}
}

func (f *fleet) run(duration time.Duration) {
	for slot := range f.slots {
		f.start(slot)
	}

	for time.Since(clockStart) < duration+10*time.Second {
		f.restartOnRequest(f.randomDuration(fleetMaxFaultInterval))
		if slot := f.randomInt(len(f.slots)); f.slots[slot] == nil {
			f.start(slot)
		}
		f.injectFault()
	}
	time.Sleep(time.Minute) // for the last takeover

	for _, p := range f.slots {
		if p != nil {
			f.exiting.Go(p.stop)
		}
	}
	f.exiting.Wait()
}

func (f *fleet) history(job string) []Run {
	reader := newProcess(f.t, f.server, "reader", noSkew, fleetJobs(doNothing)...)
	defer reader.closeClient()
	runs, err := reader.scheduler.History(f.t.Context(), job, 10_000)
	require.NoError(f.t, err)
	return runs
}

// countByTick counts a job's history entries by tick.
func countByTick(runs []Run) (finished, interrupted map[int64]int) {
	finished, interrupted = make(map[int64]int), make(map[int64]int)
	for _, run := range runs {
		if run.Outcome == Lost || run.Outcome == Stopped {
			interrupted[run.Scheduled.UnixMilli()]++
		} else {
			finished[run.Scheduled.UnixMilli()]++
		}
	}
	return finished, interrupted
}

// check compares the starts, effects and history of each tick.
func (f *fleet) check(ticks int) {
	guardedRuns := f.history("guarded")
	for _, run := range guardedRuns {
		p := f.created[run.Who]
		mustFinish := p.scheduler.cfg.FinishRuns && !p.dead.Load() && f.partitionEnd[p].Before(run.Started)
		if mustFinish && run.Outcome != OK {
			f.reportf("guarded tick at %s: got the outcome %s on %s, want ok", run.Scheduled, run.Outcome, p.name)
		}
	}

	guardedFinished, guardedInterrupted := countByTick(guardedRuns)
	finished, interrupted := countByTick(f.history("leader"))
	wasHealthy := func(e effect) bool { return !e.wasPartitioned && !e.by.dead.Load() }

	var repeatedAfterCrash, repeatedAfterPartition, superseded int
	for i := range ticks {
		tick := clockStart.Add(time.Duration(i+1) * fleetInterval).UnixMilli()
		if f.starts[tick] > 1 {
			f.reportf("guarded tick %d: got %d starts, want at most 1", i, f.starts[tick])
		}
		if entries := guardedFinished[tick] + guardedInterrupted[tick]; entries != 1 {
			f.reportf("guarded tick %d: got %d history entries, want 1", i, entries)
		}

		effects := f.effects[tick]
		isValidRepeat := len(effects) > 1 && !slices.ContainsFunc(effects[:len(effects)-1], wasHealthy)
		switch {
		case finished[tick] == 1 && len(effects) == 1:
		case finished[tick] == 1 && isValidRepeat && effects[0].wasPartitioned:
			repeatedAfterPartition++ // which outlasted the lock's TTL
		case finished[tick] == 1 && isValidRepeat:
			repeatedAfterCrash++ // which came before the result was recorded
		case finished[tick] == 0 && interrupted[tick] >= 2:
			superseded++ // one leader after another failed until the next tick
		default:
			f.reportf("leader tick %d: got %d effects and %d finished runs (%d interrupted), want 1 of each",
				i, len(effects), finished[tick], interrupted[tick])
		}
	}

	assert.LessOrEqual(f.t, repeatedAfterCrash, 1+ticks/200)
	assert.LessOrEqual(f.t, repeatedAfterPartition, 5+ticks/25)
	assert.LessOrEqual(f.t, superseded, 1+ticks/500)
	assert.GreaterOrEqual(f.t, len(interrupted), ticks/100, "the faults must interrupt some runs")
	f.t.Logf("%d processes; leader ticks: %d interrupted, %d repeated after a crash, %d after a partition, %d superseded",
		len(f.created), len(interrupted), repeatedAfterCrash, repeatedAfterPartition, superseded)
}
