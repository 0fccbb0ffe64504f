package flush

import (
	"cmp"
	"errors"
	"fmt"
	"slices"
	"testing/synctest"
	"time"
)

// This file interleaves the processes' requests. A request takes several steps, such as executing and replying, and
// other requests or faults can come between any two of them.

// A request is one call from a process to Redis or the database.
type request struct {
	proc *process
	scan string // the scan that sent it, if any
	name string // a script or a database operation
	keys []string
	args []string

	steps     []requestStep
	stepsDone int
	blocked   func() bool // reports whether it is waiting for a row lock; may be nil
	onAbandon func()      // resolves its open transaction; may be nil

	canArriveLate bool
	isSQL         bool
	unparks       bool // it is a transaction that retries parked entries
	isInterleaved bool // it is exempt from runBookkeeping

	reply any
	err   error
	done  chan struct{}
}

// A requestStep returns true to skip the remaining steps.
type requestStep func() (isFinal bool)

// executeThenReply returns a step for each action, and a final step that only delivers the reply.
func executeThenReply(actions ...func()) []requestStep {
	var steps []requestStep
	for _, action := range actions {
		steps = append(steps, func() bool {
			action()
			return false
		})
	}
	return append(steps, deliverReply)
}

func deliverReply() bool { return true }

func (r *request) started() bool   { return r.stepsDone > 0 }
func (r *request) isBlocked() bool { return r.blocked != nil && r.blocked() }
func (r *request) hasKeys() bool   { return len(r.keys) > 0 }

var (
	errConnLost     = errors.New("connection lost")
	errCrashed      = errors.New("the process crashed")
	errDatabaseDown = errors.New("the database is down")
)

// newRequest returns a request that calls f.
func (p *process) newRequest(name string, f func() error) *request {
	r := &request{proc: p, name: name}
	r.steps = executeThenReply(func() {
		r.err = f()
		p.world.log(p.name, name, r.err)
	})
	return r
}

// submit blocks the calling process until the simulation has completed the request, and returns its error.
func (w *world) submit(r *request) error {
	w.mu.Lock()
	if r.proc.crashed {
		w.mu.Unlock()
		return errCrashed
	}
	r.done = make(chan struct{})
	w.pending = append(w.pending, r)
	w.mu.Unlock()

	<-r.done
	return r.err
}

// runnable returns the requests that can take a step, in an order that doesn't depend on goroutine scheduling.
func (w *world) runnable() []*request {
	w.mu.Lock()
	defer w.mu.Unlock()
	var requests []*request
	for _, r := range w.pending {
		if !r.isBlocked() && r.proc != w.stalled {
			requests = append(requests, r)
		}
	}
	slices.SortFunc(requests, compareRequests)
	return requests
}

// compareRequests sorts by name, so renaming a process or a request can change what a seed does.
func compareRequests(a, b *request) int {
	return cmp.Or(
		cmp.Compare(a.proc.name, b.proc.name),
		cmp.Compare(a.scan, b.scan),
		cmp.Compare(a.name, b.name),
		slices.Compare(a.keys, b.keys),
		slices.Compare(a.args, b.args),
	)
}

// step advances a request by one step, and then runs the bookkeeping of its process.
func (w *world) step(r *request) {
	w.stepOnce(r)
	w.runBookkeeping(r.proc)
}

func (w *world) stepOnce(r *request) {
	if r.isSQL && !r.started() && w.databaseOf(r.proc).isDown {
		r.err = errDatabaseDown
		w.complete(r)
		return
	}

	isFinal := r.steps[r.stepsDone]()
	r.stepsDone++
	if isFinal || r.stepsDone == len(r.steps) {
		w.complete(r)
	}
}

// bookkeeping is the set of requests that only check or record the job's state.
var bookkeeping = map[string]bool{
	"control": true, "info": true, "position": true, "pick": true, "fields": true, "slots": true, "unhold": true,
	"checkpoint": true, "move checkpoint": true, "location": true, "current": true, "ping": true,
}

// runBookkeeping completes most of a process's bookkeeping requests immediately. They are so frequent that faults
// would otherwise rarely hit a batch.
func (w *world) runBookkeeping(p *process) {
	isEligible := func(r *request) bool { return r.proc == p && bookkeeping[r.name] && !r.isInterleaved }
	for {
		runnable := w.runnable()
		i := slices.IndexFunc(runnable, isEligible)
		if i < 0 {
			return
		}

		r := runnable[i]
		r.isInterleaved = !r.started() && w.oneIn(12)
		if !r.isInterleaved {
			w.stepOnce(r)
		}
	}
}

// complete wakes the sender of a request, and waits until it blocks again.
func (w *world) complete(r *request) {
	w.mu.Lock()
	w.pending = slices.DeleteFunc(w.pending, func(other *request) bool { return other == r })
	w.mu.Unlock()
	close(r.done)
	synctest.Wait()
}

// failRequest returns an error to the sender. The request may have run already, or may still arrive late.
func (w *world) failRequest(r *request, err error) {
	w.log(r.proc.name, requestFails, fmt.Sprintf("before step %d of %s: %v", r.stepsDone, r.name, err))
	w.abandon(r)
	r.reply, r.err = nil, err
	w.complete(r)
}

// abandon decides the fate of a request whose sender has stopped waiting.
func (w *world) abandon(r *request) {
	if r.onAbandon != nil {
		r.onAbandon()
	}
	if r.canArriveLate && !r.started() && w.oneIn(2) {
		inFlight := *r
		w.delayed = append(w.delayed, &inFlight)
		w.log(r.proc.name, "request is delayed", r.name)
	}
}

// delay queues an action for deliverDelayed.
func (w *world) delay(p *process, name string, action func()) {
	w.delayed = append(w.delayed, &request{proc: p, name: name, steps: executeThenReply(action)})
}

// deliverDelayed executes a random delayed request. Nobody receives the reply.
func (w *world) deliverDelayed() {
	i := w.rng.IntN(len(w.delayed))
	r := w.delayed[i]
	w.delayed = slices.Delete(w.delayed, i, i+1)
	w.log(r.proc.name, requestArrivesLate, r.name)
	w.hadLateEpoch = w.hadLateEpoch || r.name == "epoch"

	r.proc.inLateRequest = true
	r.steps[0]()
	r.proc.inLateRequest = false
}

// advance takes one step without faults. If no request is runnable, it lets time pass.
func (w *world) advance() {
	if runnable := w.runnable(); len(runnable) > 0 {
		w.step(oneOf(w.rng, runnable...))
		return
	}

	w.sleep(6 * tick)
	if !w.hasLeader() {
		w.electAnother()
	}
}

// livelockSteps is the number of steps after which busy workers count as stuck.
const livelockSteps = 50_000

// runFor runs the workers without faults for at least d.
func (w *world) runFor(d time.Duration) {
	end := time.Now().Add(d)
	for steps := 0; !w.failed(); steps++ {
		switch runnable := w.runnable(); {
		case steps > livelockSteps:
			w.failf("%s: the workers never become idle", stuck)
		case len(runnable) > 0:
			w.step(oneOf(w.rng, runnable...))
		case len(w.delayed) > 0 && w.faultsEnded:
			w.deliverDelayed()
		case !time.Now().Before(end):
			return
		default:
			if !w.hasLeader() {
				w.electAnother()
			}
			w.sleep(min(d, 9*tick))
		}
	}
}
