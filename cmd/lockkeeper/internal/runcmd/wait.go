package runcmd

import (
	"context"
	"errors"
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

// While waiting, run logs the lock's holder immediately, again after holderPollInterval, and then every
// holderLogInterval. It also logs each change of holder that it sees.
const (
	holderPollInterval = 10 * time.Second
	holderLogInterval  = time.Minute
)

// A lockWait waits for the lock, logs its progress and handles signals.
type lockWait struct {
	*lockedRun
	ctx    context.Context // canceled when the wait is over
	cancel context.CancelFunc
	began  time.Time
	tasks  sync.WaitGroup
	done   chan struct{} // closed when there is an outcome
	signal os.Signal     // the signal that interrupted the wait

	deadlockErr error // set if run would wait for an enclosing run

	loggedAt time.Time // when the holder was last logged
	oldest   string    // the owner of the oldest hold at that time
}

// startWait starts the wait's goroutines. The program context is canceled on shutdown.
func (r *lockedRun) startWait(program context.Context) *lockWait {
	w := &lockWait{lockedRun: r, began: time.Now(), done: make(chan struct{})}
	w.ctx, w.cancel = context.WithCancel(context.WithoutCancel(program))
	w.tasks.Go(func() { w.watchSignals(program) })
	w.tasks.Go(w.watchHolder)
	return w
}

// stop stops the wait's goroutines, and returns the signal that interrupted it, if any.
func (w *lockWait) stop() os.Signal {
	close(w.done)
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

// acquire acquires the lock. If Redis doesn't respond, a request may still acquire it after run has exited and can no
// longer release it. --quiet doesn't hide that warning.
func (w *lockWait) acquire() (*lockkeeper.Lease, error) {
	lease, err := w.request()
	if isUnanswered(err) && w.conn.HasUnansweredScript() {
		w.PlainLog(false).Warn(fmt.Sprintf("the lock %q may be held for up to %s (--ttl), because an unanswered request may have reached Redis", w.name, w.ttl))
	}

	return lease, err
}

// isUnanswered reports whether an acquisition failed for lack of a usable response from the primary.
func isUnanswered(err error) bool {
	if errors.Is(err, lockkeeper.ErrHeld) || errors.Is(err, replication.ErrNotReplicated) {
		return false
	}

	return errors.Is(err, lockkeeper.ErrUnavailable) || errors.Is(err, context.DeadlineExceeded)
}

// request requests the lock. --wait limits only the wait for other holders, not the wait for replicas.
func (w *lockWait) request() (*lockkeeper.Lease, error) {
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

// watchSignals cancels the wait on a termination signal. It drops other signals, because the command hasn't
// started.
func (w *lockWait) watchSignals(program context.Context) {
	ended := program.Done()
	var late <-chan time.Time
	sig := os.Signal(syscall.SIGTERM)
	for {
		select {
		case <-w.done:
			return
		case <-ended: // the signal also arrives on w.signals, unless it predates that channel
			ended, late = nil, time.After(10*time.Millisecond)
			continue
		case <-late:
		case sig = <-w.signals:
			if !slices.Contains(terminationSignals, sig) {
				continue
			}
		}

		w.signal = sig
		w.cancel()
		return
	}
}

// terminationSignals are the signals that interrupt the wait for the lock.
var terminationSignals = []os.Signal{os.Interrupt, syscall.SIGTERM, syscall.SIGHUP, syscall.SIGQUIT}

// watchHolder polls the lock's holder during the wait, and cancels the wait on a deadlock.
func (w *lockWait) watchHolder() {
	select {
	case <-w.queued:
	case <-w.done:
		return
	}

	for {
		w.pollHolder()
		if w.deadlockErr != nil {
			w.cancel()
			return
		}

		select {
		case <-w.done:
			return
		case <-time.After(holderPollInterval):
		}
	}
}

// pollHolder reads the lock's holder, and logs it if a message is due. The connection logs outages.
func (w *lockWait) pollHolder() {
	lock, isBlocked := w.readLock(w.ctx)
	if !isBlocked {
		return
	}

	if w.deadlockErr = w.checkDeadlock(&lock); w.deadlockErr != nil {
		return
	}

	first, oldest := w.loggedAt.IsZero(), monitor.OldestHold(&lock).Holder.Owner
	waited := time.Since(w.began)
	if !first && oldest == w.oldest && waited > 2*holderPollInterval && time.Since(w.loggedAt) < holderLogInterval {
		return
	}

	w.loggedAt, w.oldest = time.Now(), oldest
	since := ""
	if !first {
		since = " since " + text.Duration(waited)
	}

	w.log.Info(fmt.Sprintf("waiting for %q%s, %s", w.name, since, w.heldBy(&lock)))
}

// readLock returns the holders of the lock, and its first waiter. isBlocked is false if the read fails, the lock is
// free, or this run is among the holders: Redis can grant the lock before the wait ends, or just after it times out.
func (r *lockedRun) readLock(ctx context.Context) (q lockkeeper.Queue, isBlocked bool) {
	ctx, cancel := context.WithTimeout(ctx, time.Second)
	defer cancel()

	q, err := r.locks.Queue(ctx, r.name, 1)
	isGranted := slices.ContainsFunc(monitor.Holds(&q), func(h lockkeeper.Hold) bool { return r.locks.Owns(h.Holder) })
	return q, err == nil && q.Held && !isGranted
}

// checkDeadlock returns an error if an enclosing command holds the lock. Even waiting for another slot can
// deadlock: all holders may be waiting in the same way, or a writer may be first in the wait queue.
func (r *lockedRun) checkDeadlock(q *lockkeeper.Queue) error {
	above := r.outerOwners()
	for _, hold := range monitor.Holds(q) {
		if !slices.Contains(above, hold.Holder.Owner) {
			continue
		}

		risk := "waiting for it would deadlock"
		if r.isSharer() && monitor.IsSharer(hold.Holder) {
			risk = "can't accept another holder right now, so waiting could deadlock"
		}

		remedy := "remove the nested lockkeeper run"
		if !r.isSharer() && monitor.IsSharer(hold.Holder) { // only the nested command excludes other holders
			remedy = "make the outer lock exclusive, then " + remedy
		}

		return cli.Usagef("%q is already held by an outer lockkeeper command, and %s; %s", r.name, risk, remedy)
	}

	return nil
}

// outerOwners returns the owner tokens of enclosing commands, from the environment. A token identifies one lease
// across all servers, prefixes and lock names.
func (r *lockedRun) outerOwners() []string {
	return strings.Fields(r.Env[child.EnvAbove] + " " + r.Env[child.EnvOwner])
}

// heldBy describes the lock's holders. If this run could share the lock with them, it also names the waiter that
// blocks it.
func (r *lockedRun) heldBy(q *lockkeeper.Queue) string {
	holders := q.Holder.String()
	if len(q.Holds) > 0 || monitor.IsTicket(q.Holder) {
		holders = monitor.HoldersLine(q)
	}

	line := "held by " + holders
	switch holds := monitor.Holds(q); {
	case q.Holder == lockkeeper.Holder{}: // the wait timed out just as the holder released the lock
		return "held by another process"
	case len(holds) > 1:
	case holds[0].Left < 0:
		line += ", without a TTL: until the key " + r.locks.Prefix() + r.name + " is deleted"
	case monitor.IsTicket(holds[0].Holder):
		line += ", " + text.Duration(holds[0].Left) + " left"
	default:
		line += ", " + text.Duration(holds[0].Left) + " left unless renewed"
	}

	if r.isSharer() && monitor.IsSharer(q.Holder) && len(q.Waiters) > 0 && !monitor.SharingOf(q.Waiters[0]).IsShared() {
		line += "; " + text.OrDash(text.Line(q.Waiters[0].Label)) + " is first in the wait queue, and needs exclusive access"
	}

	return line
}
