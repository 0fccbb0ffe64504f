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
	holder lockkeeper.Holder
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

// acquire gets the lock.
func (w *lockWait) acquire() (*lockkeeper.Lease, error) {
	lock := w.locks.Mutex(w.name)
	if !w.waits {
		return lock.Try(w.ctx)
	}
	ctx := w.ctx
	if w.wait > 0 {
		var cancel context.CancelFunc
		ctx, cancel = context.WithTimeout(ctx, w.wait)
		defer cancel()
	}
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
	ctx, cancel := context.WithTimeout(w.ctx, time.Second)
	defer cancel()
	lock, err := w.locks.Inspect(ctx, w.name)
	if err != nil || !lock.Held {
		return
	}
	if slices.Contains(w.above(), lock.Holder.Owner) {
		w.circle = cli.Usagef("%q is held by the command that has started this one, and both would wait for ever: "+
			"leave out this lockkeeper run, since the lock is held already, or take another name", w.name)
		return
	}
	first := w.told.IsZero()
	waited := time.Since(w.began)
	if !first && lock.Holder.Owner == w.holder.Owner && waited > 2*holderEvery && time.Since(w.told) < holderToldEvery {
		return
	}
	w.told, w.holder = time.Now(), lock.Holder
	since := ""
	if !first {
		since = " since " + text.Duration(waited)
	}
	w.log.Info(fmt.Sprintf("waiting for %q%s, %s", w.name, since, w.heldBy(lock.Holder, lock.Left)))
}

// above returns the owner tokens of the leases under which this process runs, from the environment. Each
// token belongs to one lease, whatever the server, the prefix and the name.
func (r *lockedRun) above() []string {
	return strings.Fields(r.Env[child.EnvAbove] + " " + r.Env[child.EnvOwner])
}

// heldBy names the holder of the lock, and how long it has the lock without a renewal.
func (r *lockedRun) heldBy(holder lockkeeper.Holder, left time.Duration) string {
	if left < 0 {
		return fmt.Sprintf("held by %s, without a TTL: until the key %s is deleted", holder, r.locks.Prefix()+r.name)
	}
	return fmt.Sprintf("held by %s, %s left unless renewed", holder, text.Duration(left))
}
