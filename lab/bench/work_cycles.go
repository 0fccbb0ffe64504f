package main

import (
	"context"
	"errors"
	"fmt"
	"runtime"
	"sync"
	"sync/atomic"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

// stuckAfter is the time after which a lock call on a free lock counts as stuck and is cancelled.
const stuckAfter = 500 * time.Millisecond

// cyclesResult is a worker's result for cycles of lock and unlock.
type cyclesResult struct {
	Cycles     int64         `json:"cycles"`
	Stuck      int64         `json:"stuck"`
	Failed     int64         `json:"failed"`
	Violations int64         `json:"violations"`
	Note       string        `json:"note"` // the first error
	Elapsed    time.Duration `json:"elapsed"`
	CPU        time.Duration `json:"cpu"`
	Mallocs    uint64        `json:"mallocs"`
	Times      sparse        `json:"times"`
}

// turns has the times of two systems that took turns, cycle by cycle.
type turns struct {
	Times  sparse `json:"times"`
	Beside sparse `json:"beside"`
}

// workCycles takes and releases free locks, with separate locks for each goroutine. Or it tries
// locks that are held.
func workCycles(ctx context.Context, l *link, j job, sys system) error {
	c := newClock()
	lanes, done, err := openLanes(ctx, c, sys, j)
	if err != nil {
		return err
	}
	defer done()

	l.say("ready", nil)
	if err := l.hear(ctx, "go", nil); err != nil {
		return err
	}

	l.say("result", measureCycles(ctx, c, lanes, j.For))
	if j.Beside == "" {
		return nil
	}

	if err := l.hear(ctx, "compare", nil); err != nil {
		return err
	}

	other, err := systemNamed(j.Beside)
	if err != nil {
		return err
	}

	j.Name += ":beside"
	beside, done, err := openLanes(ctx, c, other, j)
	if err != nil {
		return err
	}
	defer done()

	l.say("compared", takeTurns(ctx, c, lanes[0], beside[0], j.For))
	return nil
}

// workRounds takes and releases free locks for a short time whenever the coordinator asks, so that several workers
// can take turns on one server. Each result has the cycles of all rounds so far.
func workRounds(ctx context.Context, l *link, j job, sys system) error {
	c := newClock()
	lanes, done, err := openLanes(ctx, c, sys, j)
	if err != nil {
		return err
	}
	defer done()

	l.say("ready", nil)
	for {
		if err := l.hear(ctx, "go", nil); err != nil {
			return err
		}

		l.say("result", measureCycles(ctx, c, lanes, j.For))
	}
}

// openLanes opens a client and warms up all lanes of a job.
func openLanes(ctx context.Context, c clock, sys system, j job) (lanes []*lane, done func(), err error) {
	s, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return nil, nil, err
	}

	for i := range j.Goroutines {
		lanes = append(lanes, newLane(ctx, s, c, fmt.Sprintf("%s:%d", j.Name, i), j))
	}

	if j.Others > 0 {
		if err := holdAll(ctx, sys, j); err != nil {
			return nil, nil, err
		}
	}

	watching(ctx, c, lanes, func() { inAll(lanes, (*lane).warmUp) })
	for _, l := range lanes {
		if l.result.Failed > 0 {
			return nil, nil, fmt.Errorf("warm-up: %s", l.result.Note)
		}
	}

	runtime.GC()
	return lanes, s.close, nil
}

// holdAll takes each lock j.Others times with another client, which keeps them until the process ends.
func holdAll(ctx context.Context, sys system, j job) error {
	other, err := sys.open(j.Addr, j.TTL)
	if err != nil {
		return err
	}

	for i := range j.Goroutines {
		for k := range j.Keys {
			for range j.Others {
				if err := lockFree(ctx, j.Lock.newLock(other, fmt.Sprintf("%s:%d:%d", j.Name, i, k))); err != nil {
					return err
				}
			}
		}
	}

	return nil
}

func measureCycles(ctx context.Context, c clock, lanes []*lane, d time.Duration) (r cyclesResult) {
	var before, after runtime.MemStats
	runtime.ReadMemStats(&before)
	cpu, start := rig.OwnCPU(), c.now()
	end := start + int64(d)
	watching(ctx, c, lanes, func() {
		inAll(lanes, func(l *lane) { l.run(end) })
	})
	r.CPU, r.Elapsed = rig.OwnCPU()-cpu, time.Duration(c.now()-start)
	runtime.ReadMemStats(&after)
	r.Mallocs = after.Mallocs - before.Mallocs
	var times histogram
	for _, l := range lanes {
		times.merge(&l.times)
		r.Cycles += l.result.Cycles
		r.Stuck += l.result.Stuck
		r.Failed += l.result.Failed
		r.Violations += l.result.Violations + l.miscounted()
		if r.Note == "" {
			r.Note = l.result.Note
		}
	}

	r.Times = times.sparse()
	return r
}

// takeTurns lets two systems take turns, cycle by cycle, so that a disturbance of the machine hits
// both.
func takeTurns(ctx context.Context, c clock, own, beside *lane, d time.Duration) turns {
	own.times, beside.times = histogram{}, histogram{}
	watching(ctx, c, []*lane{own, beside}, func() {
		now := c.now()
		for k, end := 0, now+int64(d); now < end; k = (k + 1) % len(own.mutexes) {
			now = beside.timed(k, own.timed(k, now))
		}
	})
	return turns{own.times.sparse(), beside.times.sparse()}
}

// watching runs f, and cancels stuck calls meanwhile.
func watching(ctx context.Context, c clock, lanes []*lane, f func()) {
	ctx, cancel := context.WithCancel(ctx)
	var watch sync.WaitGroup
	watch.Go(func() { cancelStuck(ctx, c, lanes) })
	f()
	cancel()
	watch.Wait()
}

func inAll(lanes []*lane, f func(l *lane)) {
	var wg sync.WaitGroup
	for _, l := range lanes {
		wg.Go(func() { f(l) })
	}

	wg.Wait()
}

// cancelStuck cancels lock calls that take longer than stuckAfter, until ctx ends.
func cancelStuck(ctx context.Context, c clock, lanes []*lane) {
	tick := time.NewTicker(stuckAfter / 10)
	defer tick.Stop()

	for {
		select {
		case <-ctx.Done():
			return
		case <-tick.C:
		}

		for _, l := range lanes {
			if since := l.since.Load(); since != 0 && c.now()-since > int64(stuckAfter) {
				(*l.cancel.Load())()
			}
		}
	}
}

// A lane is a goroutine with its own locks. Its context can be cancelled and has no deadline, like
// that of most callers.
type lane struct {
	parent  context.Context
	clock   clock
	mutexes []mutex
	guards  []guard
	try     bool
	spawn   bool // each cycle starts with a new, small stack, as in an RPC handler

	since  atomic.Int64 // start of the current lock call, or 0
	ctx    context.Context
	cancel atomic.Pointer[context.CancelFunc]

	inside int64 // how many locks it has taken
	times  histogram
	result cyclesResult
}

func newLane(ctx context.Context, s session, c clock, name string, j job) *lane {
	l := &lane{parent: ctx, clock: c, try: j.Try, spawn: j.Spawn, guards: make([]guard, j.Keys)}
	for k := range j.Keys {
		l.mutexes = append(l.mutexes, j.Lock.newLock(s, fmt.Sprintf("%s:%d", name, k)))
	}

	l.renewContext()
	return l
}

func (l *lane) renewContext() {
	ctx, cancel := context.WithCancel(l.parent)
	l.ctx = ctx
	l.cancel.Store(&cancel)
}

// warmUp connects the client, loads the scripts and fills the pools.
func (l *lane) warmUp() {
	for range 3 {
		for k := range l.mutexes {
			l.timed(k, l.clock.now())
		}
	}

	l.times, l.result.Cycles = histogram{}, 0
}

// run does cycles until the end, on each lock in turn.
func (l *lane) run(end int64) {
	now := l.clock.now()
	ended := make(chan int64)
	for k := 0; now < end; k = (k + 1) % len(l.mutexes) {
		if !l.spawn {
			now = l.timed(k, now)
			continue
		}

		go func(k int, start int64) { ended <- l.timed(k, start) }(k, now)
		now = <-ended
	}
}

// timed does one cycle, and returns the time at its end.
func (l *lane) timed(k int, start int64) (now int64) {
	l.since.Store(start)
	ok := l.cycle(k)
	l.since.Store(0)
	now = l.clock.now()
	if ok {
		l.result.Cycles++
		l.times.add(now - start)
	}

	return now
}

// cycle takes and releases a lock, or tries a held one. It reports whether that succeeded.
func (l *lane) cycle(k int) bool {
	m := l.mutexes[k]
	if l.try {
		switch err := m.try(l.ctx); {
		case errors.Is(err, errHeld):
			return true
		case err == nil:
			l.result.Violations++
			return l.check(m.unlock(l.ctx))
		default:
			return l.check(err)
		}
	}

	if !l.check(m.lock(l.ctx)) {
		return false
	}

	l.since.Store(0)
	l.inside++
	alone := l.guards[k].enter(1, 1).alone
	if !l.guards[k].leave(1, 0) || !alone {
		l.result.Violations++
	}

	return l.check(m.unlock(l.ctx))
}

// miscounted returns the error of the counters that the locks protect.
func (l *lane) miscounted() int64 {
	counted := int64(0)
	for i := range l.guards {
		counted += l.guards[i].count
	}

	return max(counted-l.inside, l.inside-counted)
}

// check counts an error. If cancelStuck has ended the call, the error counts as stuck.
func (l *lane) check(err error) bool {
	switch {
	case err == nil:
		return true
	case l.ctx.Err() != nil:
		l.result.Stuck++
		l.renewContext()
	default:
		l.result.Failed++
	}

	if l.result.Note == "" {
		l.result.Note = err.Error()
	}

	return false
}
