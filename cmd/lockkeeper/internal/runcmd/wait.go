package runcmd

import (
	"context"
	"fmt"
	"os"
	"slices"
	"strings"
	"sync"
	"syscall"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/child"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// While run waits, it names the holder of the lock: at once, after holderEvery, and then every
// holderToldEvery. It also does so whenever it finds another holder.
const (
	holderEvery     = 10 * time.Second
	holderToldEvery = time.Minute
)

// A lockWait is the wait for the lock, with its messages and the signals that end it.
type lockWait struct {
	*lockedRun
	ctx    context.Context // ends with the wait
	cancel context.CancelFunc
	began  time.Time
	tasks  sync.WaitGroup
	over   chan struct{} // closed when there is an outcome
	signal os.Signal     // the signal that has ended the wait

	circle error // the error if run would wait for itself

	told   time.Time // when run last named the holder
	oldest string    // the owner of the oldest hold at that time
}

// startWait starts a wait. program is the context that ends with the program.
func (r *lockedRun) startWait(program context.Context) *lockWait {
	w := &lockWait{lockedRun: r, began: time.Now(), over: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancel(context.WithoutCancel(program))
	w.tasks.Go(func() { w.hear(program) })
	w.tasks.Go(w.tell)
	return w
}

// stop ends the wait's goroutines and returns the signal that has ended it, if one has.
func (w *lockWait) stop() os.Signal {
	close(w.over)
	w.tasks.Wait()
	w.cancel()
	return w.signal
}

// lock returns the kind of lock that the flags ask for.
func (r *lockedRun) lock() *lockkeeper.Lock {
	switch {
	case r.slots > 0:
		return r.locks.Semaphore(r.name, r.slots)
	case r.shared:
		return r.locks.Shared(r.name)
	}

	return r.locks.Mutex(r.name)
}

// acquire gets the lock. --wait is about other holders, so it does not cut the wait for the replicas short.
func (w *lockWait) acquire() (*lockkeeper.Lease, error) {
	lock := w.lock()
	if w.waits && w.wait == 0 {
		return lock.Acquire(w.ctx)
	}

	ctx := replication.WithConfirmContext(w.ctx, w.ctx)
	if !w.waits {
		return lock.Try(ctx)
	}

	ctx, cancel := context.WithTimeout(ctx, w.wait)
	defer cancel()

	return lock.Acquire(ctx)
}

// hear ends the wait when a signal comes that ends programs. Other signals are for the command, which
// does not run yet.
func (w *lockWait) hear(program context.Context) {
	ended := program.Done()
	var late <-chan time.Time
	sig := os.Signal(syscall.SIGTERM)
	for {
		select {
		case <-w.over:
			return
		case <-ended: // by a signal that also arrives here, unless it came before w.signals existed
			ended, late = nil, time.After(10*time.Millisecond)
			continue
		case <-late:
		case sig = <-w.signals:
			if !slices.Contains(ending, sig) {
				continue
			}
		}

		w.signal = sig
		w.cancel()
		return
	}
}

// ending are the signals that end a program by default. Other signals have no effect while there is no
// command to pass them on to.
var ending = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

// tell names the holder of the lock once the wait has begun.
func (w *lockWait) tell() {
	select {
	case <-w.queued:
	case <-w.over:
		return
	}

	for {
		w.look()
		if w.circle != nil {
			w.cancel()
			return
		}

		select {
		case <-w.over:
			return
		case <-time.After(holderEvery):
		}
	}
}

// look asks Redis for the holder of the lock, and names the holder if that is due. The connection logs
// outages.
func (w *lockWait) look() {
	lock, err := w.readLock(w.ctx)
	if err != nil || !lock.Held {
		return
	}

	if w.circle = w.checkCircle(&lock); w.circle != nil {
		return
	}

	first, oldest := w.told.IsZero(), monitor.OldestHold(&lock).Holder.Owner
	waited := time.Since(w.began)
	if !first && oldest == w.oldest && waited > 2*holderEvery && time.Since(w.told) < holderToldEvery {
		return
	}

	w.told, w.oldest = time.Now(), oldest
	since := ""
	if !first {
		since = " since " + text.Duration(waited)
	}

	w.log.Info(fmt.Sprintf("waiting for %q%s, %s", w.name, since, w.heldBy(&lock)))
}

// readLock returns the holders of the lock, and its first waiter.
func (r *lockedRun) readLock(ctx context.Context) (lockkeeper.Queue, error) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	return r.locks.Queue(ctx, r.name, 1)
}

// checkCircle returns an error if run waits for a lock that a command above it holds. Even a wait for another slot
// can last for ever: all holders may wait in the same way, or a writer may be first in the line.
func (r *lockedRun) checkCircle(q *lockkeeper.Queue) error {
	above := r.above()
	for _, hold := range monitor.Holds(q) {
		if !slices.Contains(above, hold.Holder.Owner) {
			continue
		}

		outlook := "waiting for it would deadlock"
		if r.isSharer() && monitor.IsSharer(hold.Holder) {
			outlook = "can't accept another holder right now, so waiting could deadlock"
		}

		return cli.Usagef("%q is already held by an outer lockkeeper command, and %s; remove the nested lockkeeper run", r.name, outlook)
	}

	return nil
}

// above returns the owner tokens of the leases under which this process runs, from the environment. Each
// token belongs to one lease, whatever the server, the prefix and the name.
func (r *lockedRun) above() []string {
	return strings.Fields(r.Env[child.EnvAbove] + " " + r.Env[child.EnvOwner])
}

// heldBy names the holders of the lock. If they could share it with this run, it also names a waiter that is in the way.
func (r *lockedRun) heldBy(q *lockkeeper.Queue) string {
	holders := q.Holder.String()
	if len(q.Holds) > 0 || monitor.IsTicket(q.Holder) {
		holders = monitor.HoldersLine(q)
	}

	line := "held by " + holders
	switch holds := monitor.Holds(q); {
	case len(holds) > 1:
	case holds[0].Left < 0:
		line += ", without a TTL: until the key " + r.locks.Prefix() + r.name + " is deleted"
	case monitor.IsTicket(holds[0].Holder):
		line += ", " + text.Duration(holds[0].Left) + " left"
	default:
		line += ", " + text.Duration(holds[0].Left) + " left unless renewed"
	}

	if r.isSharer() && monitor.IsSharer(q.Holder) && len(q.Waiters) > 0 && !monitor.SharingOf(q.Waiters[0]).IsShared() {
		line += "; " + text.OrDash(text.Line(q.Waiters[0].Label)) + " is first in the line, and needs the lock alone"
	}

	return line
}
