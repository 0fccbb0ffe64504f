package locksim

import (
	"context"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A simulation runs one workload with its faults, and records the history.
type simulation struct {
	params
	seed   uint64
	zero   time.Time
	server *server
	table  *table
	ctx    context.Context // the parent of all calls' contexts
	slots  []*slot
	plan   []fault

	mu           sync.Mutex
	owners       map[ownerID]*owner
	order        []*owner // in the order in which they were first seen
	ran          map[running][]oracle.Time
	grants       map[string]map[string]grant // by lock, after the last script
	paths        map[string]int              // of the scripts of sharers, see countPath
	happens      map[kind]int
	pairs        map[[2]string]bool // of features that a hold has combined
	faultWindows []faultWindow
	failed       oracle.Time // when a request of a go-redis client last failed without an answer
	calls        int64
	nests        int // leases that reentrant calls have shared
	given        int // releases, by workers and at the end of bodies
	ops          int // requests that run a script
	log          []note
	history      history
	roomSince    map[string]oracle.Time     // by lock, see sawRoom
	lost         map[string]oracle.LostLock // by lock, until its next grant
	all          []*process
}

// A history is the record for the oracles.
type history struct {
	holds      []*hold
	steps      []oracle.Step
	ops        []operation
	waits      []oracle.Wait
	answers    []oracle.Answer
	violations []oracle.Violation

	newcomers []oracle.Place // that got a lock without a place in its line
	turns     []oracle.Hold  // of reentrant calls; the lock is the lease that they share
	tickets   []*ticket
	execs     []*exec
	lostLocks []oracle.LostLock
}

// A Result is the result of one history.
type Result struct {
	Seed       uint64
	Lossy      bool // a fault broke an assumption of docs/reference/guarantees.md
	Broken     bool // two processes believed at the same time that they had a lock
	Operations int  // calls for a lock, and releases
	Requests   int  // that run a script
	Holds      int
	Taken      int          // holds that ended because the server had no lock, or another owner's
	Writes     int          // commits in the database
	Checked    int          // operations that oracle.Leases has checked
	Faults     map[kind]int // that happened
	Violations []oracle.Violation
	sim        *simulation
}

// An operation is the task of a script for one owner.
type operation struct {
	oracle.Op
	script string
}

const prefix = "lockkeeper:"

// healWithin returns how long a call may still wait after the end of all faults. A client notices a silent
// subscription after 6 s and replaces it within 2 s. A lock that was handed to a dead process lasts 4 s, or
// as long as the process has extended it.
func (sim *simulation) healWithin() time.Duration {
	return 11*time.Second + max(4*time.Second, sim.longest()) + sim.pause
}

// longest returns how long a key may live without a renewal.
func (sim *simulation) longest() time.Duration {
	ttl := slices.Max(sim.ttls)
	return max(ttl, 2*min(ttl, mostWork)) // hold extends leases by up to twice this minimum
}

// delayBeyondUndo returns the longest delay of a request that may arrive after its client's last release, or 0. Such a
// request can acquire a lock that stays until its TTL. A client releases for two TTLs, with pauses of half a second.
func (sim *simulation) delayBeyondUndo() (longest time.Duration) {
	lastRelease := 2*slices.Min(sim.ttls) - 500*time.Millisecond
	for _, f := range sim.plan {
		if f.Kind == lateRequest && f.Lasts > lastRelease {
			longest = max(longest, f.Lasts)
		}
	}

	return longest
}

// A Played is a history that has ended.
type Played struct {
	sim         *simulation
	healed, end oracle.Time
}

// Play plays the history of a seed. It must be called in a bubble.
func Play(seed uint64, p params) Played {
	sim := newSimulation(seed, p)
	ctx, cancel := context.WithCancel(context.Background())
	sim.ctx = ctx
	for i := range sim.clients {
		s := &slot{sim: sim, index: i}
		s.replace()
		sim.slots = append(sim.slots, s)
	}

	var work, around sync.WaitGroup
	quiet, stop := context.WithCancel(context.Background())
	around.Go(func() { sim.server.drift(quiet) })
	for _, s := range sim.slots {
		for j := range sim.workers {
			k := newWorker(s, j)
			work.Go(k.run)
		}
	}

	sim.nemesis()
	healed := sim.now() + oracle.Time(sim.server.back) // keys live longer if the server's clock was set back
	finished := make(chan struct{})
	go func() {
		work.Wait()
		close(finished)
	}()
	healed = sim.await(finished, healed)
	end := sim.now()
	cancel()
	<-finished
	settled := seed%2 == 0
	if settled { // after this pause, only renewals can have kept a key alive
		time.Sleep(sim.delayBeyondUndo() + sim.longest() + sim.server.back + time.Second)
	}

	sim.closeAll()
	sim.leftovers(settled)
	stop()
	around.Wait()
	sim.server.close()
	return Played{sim, healed, end}
}

func newSimulation(seed uint64, p params) *simulation {
	sim := &simulation{
		seed: seed, params: p, zero: time.Now().Add(-time.Second), table: newTable(p.flaw),
		owners: make(map[ownerID]*owner), ran: make(map[running][]oracle.Time), grants: make(map[string]map[string]grant), happens: make(map[kind]int),
		pairs: make(map[[2]string]bool), paths: make(map[string]int), roomSince: make(map[string]oracle.Time),
		lost: make(map[string]oracle.LostLock),
	}
	sim.plan = plan(sim.params, source(seed, 2))
	sim.server = newServer(sim)
	return sim
}

// now returns the time of the history. It begins at one second, so that 0 can mean never.
func (sim *simulation) now() oracle.Time { return oracle.Time(time.Since(sim.zero)) }

// staleMost is the longest time for which a client may still find dead connections.
const staleMost = 5 * time.Minute

// await waits until the work is finished, or until a call has waited for longer than the oracle allows. It
// returns the time from which on all was well. This may be later than the end of the faults: go-redis may
// still have connections that died silently. It uses one after the other, and each costs a request.
func (sim *simulation) await(finished <-chan struct{}, healed oracle.Time) (well oracle.Time) {
	well = healed
	for {
		select {
		case <-finished:
		case <-time.After(time.Duration(well-sim.now()) + sim.healWithin() + time.Second):
		}

		sim.mu.Lock()
		failed := min(sim.failed, healed+oracle.Time(staleMost))
		sim.mu.Unlock()
		if failed <= well {
			return well
		}

		well = failed
	}
}

// nemesis starts the faults of the plan at their times, and then heals those that still last.
func (sim *simulation) nemesis() {
	rng := source(sim.seed, 3)
	start := time.Now()
	for _, f := range sim.plan {
		time.Sleep(f.At - time.Since(start))
		sim.strike(f, rng)
	}

	time.Sleep(sim.until - time.Since(start))
	sim.server.heal()
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.note("", "everything is healed", "", "")
}

func (sim *simulation) strike(f fault, rng *rand.Rand) {
	oneRequest := false
	for _, k := range ofRequests {
		oneRequest = oneRequest || k == f.Kind
	}

	if !oneRequest { // the others are counted when they hit a request
		sim.happened(f)
	}

	switch s := sim.slots[f.Who]; {
	case f.Kind.isGlobal():
		sim.server.apply(f, rng)
	case f.Kind == closes:
		s.close()
	case f.Kind == crashed:
		s.crash(f)
	default:
		s.current().link.apply(f)
	}
}

// A faultWindow is a period in which a fault may have kept a process from sending requests or from getting answers
// and messages.
type faultWindow struct {
	who      string // the process; "" means all
	from, to oracle.Time
}

// happened counts a fault, and records its window.
func (sim *simulation) happened(f fault) {
	who := ""
	if !f.Kind.isGlobal() {
		who = sim.slots[f.Who].current().name
	}

	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.happens[f.Kind]++
	sim.note(who, "FAULT", "", f.String())
	now := sim.now()
	sim.faultWindows = append(sim.faultWindows, faultWindow{who, now, now + oracle.Time(f.Lasts+f.Kind.felt())})
}

// felt returns how long a fault may have an effect after its end: until the client has given up a request,
// or has replaced a silent subscription.
func (k kind) felt() time.Duration {
	switch k {
	case errorReply, lateReply, lateRequest, slow, trouble, messagesLost, noScripts:
		return 2 * time.Second
	case lostRequest, lostReply, cutRequest, cutReply, repliesLost:
		return requestFailed
	case closes:
		return 0
	case crashed:
		return time.Hour
	}

	if slices.Contains(outOfModel, k) {
		return time.Hour
	}

	return 9 * time.Second
}

// requestFailed is how long an unanswered request may have an effect: until the client has given it up and
// repeated it.
const requestFailed = 4 * time.Second

// inFaultWindow reports whether a fault may have affected a process at any time between from and to.
func (sim *simulation) inFaultWindow(who string, from, to oracle.Time) bool {
	for _, window := range sim.faultWindows {
		if (window.who == "" || window.who == who) && window.from <= to && from <= window.to {
			return true
		}
	}

	return false
}

// closeAll closes all clients of the history, and their connections.
func (sim *simulation) closeAll() {
	var all sync.WaitGroup
	for _, p := range sim.all {
		all.Go(func() {
			ctx, cancel := context.WithTimeout(context.Background(), time.Minute)
			defer cancel()

			if err := p.client.Close(ctx); err != nil {
				sim.reportViolation(p.name, "", fmt.Sprintf("Close has not ended after a minute: %v", err))
			}

			p.hangUp()
		})
	}

	all.Wait()
}

// reportViolation records a violation that no oracle looks for.
func (sim *simulation) reportViolation(who, lock, text string) {
	sim.mu.Lock()
	defer sim.mu.Unlock()

	sim.reportViolationLocked(who, lock, text)
}

func (sim *simulation) reportViolationLocked(who, lock, text string) {
	sim.history.violations = append(sim.history.violations, oracle.Violation{Oracle: "assertion", Lock: lock, At: sim.now(), Text: who + " " + text})
}
