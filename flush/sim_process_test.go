package flush

import (
	"context"
	"encoding/json"
	"errors"
	"fmt"
	"log/slog"
	"slices"
	"strings"
	"sync"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This file starts, stalls and crashes processes. There is no real lock: the simulation elects workers itself.

// A process is a worker or the operator. It can be restarted after it exits.
type process struct {
	world  *world
	name   string
	cfg    Config
	engine *Engine
	db     *simDB // nil if it uses the job's database

	running            bool
	isActive           bool // its term has begun
	crashed            bool
	startedAfterFaults bool
	stop               context.CancelFunc // requests a graceful shutdown
	kill               context.CancelFunc
	fence              uint64
	epoch              int64

	// What the oracle has seen it do since it started
	readStates      map[string]int  // by key: the index of the last state that it read
	readMarks       map[markID]bool // false if a pause or a step-down forbade writing the key
	missingStreams  map[string]bool // the streams that didn't exist when it last read them
	referenceErrors map[string]int  // foreign key violations, by key or entry name
	droppedValues   int             // for lack of a row
	inLateRequest   bool            // a delayed request is executing, which may predate the fields above
}

func (w *world) newProcess(name string, cfg Config) *process {
	p := &process{world: w, name: name, cfg: cfg}
	p.engine = w.newEngine(p, cfg)
	return p
}

// newEngine connects an engine to the simulated servers. If p is nil, its requests run immediately.
func (w *world) newEngine(p *process, cfg Config) *Engine {
	if p != nil {
		cfg.Logger = slog.New(traceHandler{p})
	}
	if w.events.has(marksPileUp) { // see markIfFollowed
		cfg.Mappings = lists.Map(cfg.Mappings, func(m Mapping) Mapping {
			if m.Take {
				m.Scan = time.Hour
			}
			return m
		})
	}

	engine, err := New(&simConn{w, p}, simSink{w, p}, cfg)
	if err != nil {
		panic(err) // the simulation's mappings are valid
	}
	return engine
}

// mappingName returns the name of the process's mapping that matches a key, or "".
func (p *process) mappingName(key string) string {
	for i, m := range p.cfg.Mappings {
		if strings.HasPrefix(key, strings.TrimSuffix(m.Keys, "{id}")) {
			return p.engine.job.Routes[i].Name
		}
	}
	return ""
}

func (w *world) processes() []*process {
	all := append(slices.Clone(w.workers), w.operator, w.events.cloneWorker, w.events.otherJob)
	return slices.DeleteFunc(all, func(p *process) bool { return p == nil })
}

// A simHolder stands in for a lease on the job's lock.
type simHolder struct {
	proc  *process
	fence uint64
}

var _ sqlfence.Holder = simHolder{}

func (h simHolder) Fence() lockkeeper.Fence { return lockkeeper.Fence(h.fence) }
func (h simHolder) Owner() string           { return fmt.Sprintf("%s-%d", h.proc.name, h.fence) }
func (h simHolder) RaiseFence(context.Context, lockkeeper.Fence) error {
	return errors.New("the lock is no longer held")
}

// hasLeader reports whether the most recently elected worker is running.
func (w *world) hasLeader() bool {
	return slices.ContainsFunc(w.workers, func(p *process) bool { return p.running && p.fence == w.lastFence })
}

// electAnother elects a random worker that isn't running, if there is one.
func (w *world) electAnother() {
	if w.events.isRenamed {
		w.startOtherJob()
		return
	}

	for _, i := range w.rng.Perm(len(w.workers)) {
		if p := w.workers[i]; !p.running && p != w.stalled {
			w.elect(p)
			return
		}
	}
}

// elect starts a worker with a new fencing token. Other workers keep running, unaware that they are superseded.
func (w *world) elect(p *process) {
	if w.profile.edits {
		p.cfg.Mappings = w.drawEditedMappings()
		p.engine = w.newEngine(p, p.cfg)
	}
	if w.events.enabled() {
		w.loadConfig(p)
	}

	w.lastFence++
	p.fence = w.lastFence
	w.startTerm(p)
}

func (w *world) startTerm(p *process) {
	w.log(p.name, "is elected", p.fence)
	if w.events.enabled() {
		w.sendHeartbeat(p, Member{ID: p.name, Ready: true}) // as Run does before it campaigns
	}

	// A worker that skips the check represents a standby that passed it before the latest event.
	checksDatabase := w.events.enabled() && w.oneIn(2)
	w.start(p, func(ctx, work context.Context) (err error) {
		var session *Session
		if checksDatabase {
			err = p.engine.checkDatabase(ctx)
		}
		if err == nil {
			session, err = p.engine.Begin(work, simHolder{p, p.fence})
		}
		w.checkAdmission(p, err)
		if err != nil {
			return err
		}

		p.isActive = true
		stopScans := w.startScans(ctx, p, session)
		defer stopScans()
		return session.worker.Run(ctx, work)
	})
}

// startScans starts a term's scans, as Engine.Run does, and a goroutine that drains the job repeatedly.
func (w *world) startScans(ctx context.Context, p *process, session *Session) (stop func()) {
	p.engine.reporter.beginEpoch(session.Epoch())
	if w.takes == nil { // in the mirror workload, only the operator scans
		return func() {}
	}

	ctx, cancel := context.WithCancel(ctx)
	stopScans := session.worker.StartScans(ctx)
	var drains sync.WaitGroup
	drains.Go(func() {
		for !w.events.has(marksPileUp) && !w.takes.skipsDrains && sleep(ctx, 3*p.cfg.Interval) == nil {
			w.checkDrain(ctx, p)
		}
	})
	return func() {
		cancel()
		stopScans()
		drains.Wait()
	}
}

// start runs main as the process, and waits until it blocks. A shutdown cancels ctx, and a crash also cancels work.
func (w *world) start(p *process, main func(ctx, work context.Context) error) {
	p.running = true
	p.crashed, p.isActive = false, false
	p.startedAfterFaults = w.faultsEnded && slices.Contains(w.workers, p)
	p.readStates = make(map[string]int)
	p.readMarks = make(map[markID]bool)
	p.missingStreams = make(map[string]bool)
	p.referenceErrors = make(map[string]int)
	p.droppedValues = 0

	work, kill := context.WithCancel(context.Background())
	ctx, stop := context.WithCancel(work)
	p.stop, p.kill = stop, kill
	go func() {
		err := main(ctx, work)
		w.log(p.name, "exits", err)

		w.mu.Lock()
		defer w.mu.Unlock()
		p.running = false
		if p.startedAfterFaults && err != nil && !p.crashed && !w.hadLateEpoch && !errors.Is(err, ErrSteppedDown) {
			w.unexpectedExit = fmt.Sprintf("%s exited without cause: %v", p.name, err)
		}
	}()
	synctest.Wait()
}

// maybeStall counts down the current stall, or sometimes stalls a busy process. Usually its lock then expires, and
// another worker takes over.
func (w *world) maybeStall() {
	w.stallSteps--
	if w.stallSteps == 0 {
		w.stalled = nil
	}
	if w.stalled != nil || w.profile.lossy || !w.oneIn(30) {
		return
	}
	runnable := w.runnable()
	if len(runnable) == 0 {
		return
	}

	r := oneOf(w.rng, runnable...)
	w.stall(r.proc, 5+w.rng.IntN(40))
	if !w.oneIn(3) {
		w.electAnother()
	}
}

func (w *world) stall(p *process, steps int) {
	w.stalled, w.stallSteps = p, steps
	w.log(p.name, processStalls, nil)
}

// stopRandomWorker crashes a worker, or shuts it down gracefully.
func (w *world) stopRandomWorker() {
	switch p := oneOf(w.rng, w.workers...); {
	case !p.running:
	case w.oneIn(3):
		w.log(p.name, "is asked to shut down", nil)
		p.stop()
		synctest.Wait()
	default:
		w.crash(p)
	}
}

// crash kills a process. Its in-flight requests may or may not take effect.
func (w *world) crash(p *process) {
	if !p.running {
		return
	}
	w.log(p.name, processCrashes, nil)

	w.mu.Lock()
	p.crashed = true
	inFlight := slices.SortedFunc(slices.Values(w.pending), compareRequests)
	w.pending = slices.DeleteFunc(slices.Clone(inFlight), func(r *request) bool { return r.proc == p })
	w.mu.Unlock()

	for _, r := range inFlight {
		if r.proc == p {
			w.abandon(r)
			r.reply, r.err = nil, errCrashed
			close(r.done)
		}
	}
	p.kill()
	synctest.Wait()
}

func (w *world) crashAll() {
	for _, p := range w.processes() {
		w.crash(p)
	}
}

// sendHeartbeats stands in for the active workers' periodic reports, which show other jobs that a job is running.
func (w *world) sendHeartbeats() {
	for _, p := range w.processes() {
		if p.running && p.isActive && p != w.stalled {
			w.sendHeartbeat(p, Member{ID: p.name, Epoch: p.epoch})
		}
	}
}

func (w *world) sendHeartbeat(p *process, report Member) {
	admin := w.admin
	if p == w.events.otherJob {
		admin = w.events.otherAdmin
	}
	encoded, _ := json.Marshal(report)
	_, _ = admin.job.Ledger.ExchangeReports(context.Background(), p.name, string(encoded), 6*MemberTimeout)
}
