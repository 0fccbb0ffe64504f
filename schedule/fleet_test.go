package schedule

import (
	"context"
	"fmt"
	"math/rand/v2"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/schedule/internal/jobstore"
)

// A fleet is five processes whose clocks are off by up to 3 s, on a slow network. At any time one of them
// is stopped, killed or cut off, and a new one replaces one that ended. The fleet has one job of each
// kind, with a tick every 40 s.
type fleet struct {
	t      *testing.T
	rnd    *rand.Rand
	server *fakeServer
	slots  [5]*process // nil while the slot has no process
	wg     sync.WaitGroup
	serial int

	mu      sync.Mutex
	active  map[string]*process // the process that runs the job
	starts  map[int64]int       // number of starts of each guarded tick
	effects map[int64][]effect
	cutOff  map[*process]time.Time // until when a process has no connection
	faults  []string
}

// An effect is the finished work of a leader's tick.
type effect struct {
	by    *process
	alone bool // the process was cut off then
}

const fleetEvery = 40 * time.Second

func (f *fleet) fault(format string, args ...any) {
	f.faults = append(f.faults, fmt.Sprintf(format, args...))
}

// dice returns a random number below n. The order of the goroutines decides which of them gets it.
func (f *fleet) dice(n int) int {
	f.mu.Lock()
	defer f.mu.Unlock()
	return f.rnd.IntN(n)
}

func (f *fleet) span(most time.Duration) time.Duration { return time.Duration(f.dice(int(most))) }

// body returns the work of a job: it takes up to 5 s, and has its effect at the end.
func (f *fleet) body(p **process) func(context.Context, Tick) error {
	return func(ctx context.Context, t Tick) error {
		me, number := *p, t.Scheduled.UnixMilli()
		takes := f.span(5 * time.Second)
		f.mu.Lock()
		if me.dead.Load() {
			f.mu.Unlock()
			return errDead
		}
		if other := f.active[t.Job]; other != nil && !other.dead.Load() {
			f.fault("%s: %s and %s at a time", t.Job, other.name, me.name)
		}
		f.active[t.Job] = me
		if t.Job == "guarded" {
			f.starts[number]++
		}
		f.mu.Unlock()
		err := sleep(ctx, takes)
		f.mu.Lock()
		defer f.mu.Unlock()
		if me.dead.Load() {
			return errDead
		}
		if f.active[t.Job] == me {
			f.active[t.Job] = nil
		}
		if err == nil && t.Job == "leader" {
			f.effects[number] = append(f.effects[number], effect{me, time.Now().Before(f.cutOff[me])})
		}
		return err
	}
}

func (f *fleet) start(slot int) {
	var p *process
	run := f.body(&p)
	f.serial++
	p = newProcess(f.t, f.server, fmt.Sprint("process ", f.serial), f.span(6*time.Second)-3*time.Second,
		Job{Name: "guarded", When: Every(fleetEvery), Run: run},
		Job{Name: "leader", When: Every(fleetEvery), Run: run, Leader: true})
	p.s.store = jobstore.New(p.locks, testSchedule, MaxRuns)
	alive := p.conn.before
	lag := func(ctx context.Context, name string) error {
		if err := alive(ctx, name); err != nil {
			return err
		}
		f.mu.Lock()
		silence := time.Until(f.cutOff[p]) // messages in flight arrive late
		f.mu.Unlock()
		if name != "join" && name != "member" { // these are most of the requests, and decide nothing
			silence = max(0, silence) + f.span(20*time.Millisecond)
		}
		if silence <= 0 {
			return nil
		}
		if err := sleep(ctx, silence); err != nil {
			return err
		}
		return alive(ctx, name)
	}
	p.conn.before, p.conn.after = lag, lag
	f.slots[slot] = p.start()
}

// strike stops, kills or cuts off one live process, if there are at least two.
func (f *fleet) strike() {
	var living []int
	for i, p := range f.slots {
		if p != nil {
			living = append(living, i)
		}
	}
	if len(living) < 2 {
		return
	}
	slot := living[f.dice(len(living))]
	p := f.slots[slot]
	if f.dice(3) == 0 {
		f.mu.Lock()
		f.cutOff[p] = time.Now().Add(time.Duration(f.rnd.IntN(25)) * time.Second)
		f.mu.Unlock()
		return
	}
	f.slots[slot] = nil
	if f.dice(2) == 0 {
		f.wg.Go(p.stop)
		return
	}
	f.mu.Lock() // not between an effect and its entry in f.effects
	p.kill()
	f.mu.Unlock()
	f.wg.Go(p.bury)
}

func (f *fleet) run(ticks int) {
	for i := range f.slots {
		f.start(i)
	}
	for end := time.Now().Add(time.Duration(ticks)*fleetEvery + ten); time.Now().Before(end); {
		time.Sleep(f.span(30 * time.Second))
		if slot := f.dice(len(f.slots)); f.slots[slot] == nil {
			f.start(slot)
		}
		f.strike()
	}
	time.Sleep(time.Minute) // time for the last takeover
	ask := newProcess(f.t, f.server, "ask", 0, Job{Name: "guarded", When: Every(fleetEvery), Run: f.body(nil)}, Job{Name: "leader", When: Every(fleetEvery), Run: f.body(nil)})
	for _, p := range f.slots {
		if p != nil {
			f.wg.Go(p.stop)
		}
	}
	f.wg.Wait()
	f.check(ask.s, ticks)
	_ = ask.locks.Close(f.t.Context())
}

// check compares the starts, effects and history of each tick.
func (f *fleet) check(s *Scheduler, ticks int) {
	done, cut := make(map[string]int), make(map[string]int) // runs in the history, by job and tick
	id := func(job string, tick int64) string { return fmt.Sprint(job, " ", tick) }
	for _, job := range []string{"guarded", "leader"} {
		runs, err := s.History(f.t.Context(), job, 10_000)
		require.NoError(f.t, err)
		for _, r := range runs {
			list := done
			if job == "leader" && (r.Outcome == Lost || r.Outcome == Stopped) {
				list = cut
			}
			list[id(job, r.Scheduled.UnixMilli())]++
		}
	}
	killed, cutOff, folded := 0, 0, 0
	for i := range ticks {
		n := fleetStart.Add(time.Duration(i+1) * fleetEvery).UnixMilli()
		if f.starts[n] > 1 || done[id("guarded", n)] != 1 {
			f.fault("guarded tick %d was begun %d times, and is %d times in the history", i, f.starts[n], done[id("guarded", n)])
		}
		finished, e := done[id("leader", n)], f.effects[n]
		struck := true // every process but the last that did the tick was struck
		for i := range max(0, len(e)-1) {
			struck = struck && (e[i].alone || e[i].by.dead.Load())
		}
		switch {
		case finished == 1 && len(e) == 1:
		case finished == 1 && len(e) > 1 && struck && e[0].alone:
			cutOff++ // for longer than the TTL of its lock
		case finished == 1 && len(e) > 1 && struck:
			killed++ // before it could record the end
		case finished == 0 && cut[id("leader", n)] >= 2:
			folded++ // into the next tick: one leader after the other was struck until then
		default:
			f.fault("leader's tick %d was done %d times, and is %d times in the history as done, %d times as cut short", i, len(e), finished, cut[id("leader", n)])
		}
	}
	if killed > 1+ticks/200 || cutOff > 5+ticks/25 || folded > 1+ticks/500 {
		f.fault("too many ticks were done twice, or folded")
	}
	if len(cut) < ticks/100 {
		f.fault("only %d ticks were cut short: the test is too gentle", len(cut))
	}
	f.t.Logf("%d processes; %d of the leader's ticks cut short, %d and %d done twice, as a process was killed or cut off before it could tell, %d folded into the next",
		f.serial, len(cut), killed, cutOff, folded)
}

// fleetStart is the time at which a bubble begins.
var fleetStart = time.Date(2000, 1, 1, 0, 0, 0, 0, time.UTC)

// Each guarded tick runs at most once. Each tick of a leader is done, and only once if its process can
// record the end. No takeover loses a tick.
func TestFleet(t *testing.T) {
	ticks := 600
	if testing.Short() {
		ticks = 200
	}
	synctest.Test(t, func(t *testing.T) {
		f := &fleet{
			t: t, rnd: rand.New(rand.NewPCG(6+testcost.Seeds(t, 1)[0], 5)), server: newFakeServer(),
			active: make(map[string]*process), starts: make(map[int64]int), effects: make(map[int64][]effect),
			cutOff: make(map[*process]time.Time),
		}
		f.run(ticks)
		f.server.checkTTLs(t)
		for _, fault := range f.faults[:min(len(f.faults), 20)] {
			t.Error(fault)
		}
	})
}
