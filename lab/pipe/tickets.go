package pipe

import (
	"context"
	"errors"
	"strings"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lab/oracle"
)

// A ticket is the record of a Pass that has succeeded.
type ticket struct {
	text  string
	calls []*call // that had the locks
	holds []*hold

	// Guarded by the world's mutex.
	until    oracle.Time // it keeps its locks until then at least
	attempts int         // to adopt it
	adopted  [][]*hold   // by adoption, then by lock
}

func isTicket(token string) bool { return strings.HasPrefix(token, "ticket.") }

// pass passes a lease on. Mostly one process adopts the ticket, sometimes two try, and sometimes none does.
func (k *worker) pass(lease *lockkeeper.Lease, calls []*call, holds []*hold) {
	w, c := k.w, calls[0]
	for _, h := range holds {
		h.finish(w)
	}

	ttl := min(c.ttl, (100+time.Duration(k.rng.IntN(200)))*time.Millisecond)
	from := w.now()
	text, err := lease.Pass(context.Background(), ttl)
	_ = lease.Release(context.Background()) // it must leave the ticket alone
	w.forget(calls)
	if err != nil {
		if !errors.Is(err, lockkeeper.ErrLost) && !errors.Is(err, lockkeeper.ErrUnavailable) && !errors.Is(err, lockkeeper.ErrClosed) {
			w.odd(c.p.name, c.lock, "gets an error of no known kind from Pass: "+err.Error())
		}

		return
	}

	t := &ticket{text: text, calls: calls, holds: holds, until: from + oracle.Time(ttl-marginOf(0, ttl))}
	w.mu.Lock()
	w.history.tickets = append(w.history.tickets, t)
	w.mu.Unlock()
	var adopters sync.WaitGroup
	defer adopters.Wait()

	for range pick(k.rng, []int{0, 1, 1, 1, 1, 1, 1, 2, 2, 2}) {
		other := &worker{w: w, slot: pick(k.rng, w.slots), rng: source(k.rng.Uint64())}
		adopters.Go(func() {
			time.Sleep(upTo(other.rng, pick(other.rng, []time.Duration{w.latency, w.latency, w.length, w.length, w.think, 2 * ttl})))
			other.adopt(t)
		})
	}
}

// adopt asks for the locks of a ticket, and uses them.
func (k *worker) adopt(t *ticket) {
	w, p := k.w, k.slot.current()
	var calls []*call
	for _, passed := range t.calls {
		c := k.begin(p, byTry, passed.lock)
		c.slots, c.ttl = passed.slots, t.calls[0].ttl
		calls = append(calls, c)
	}

	w.mu.Lock()
	t.attempts++
	w.mu.Unlock()
	c := calls[0]
	lease, err := p.client.Adopt(context.Background(), t.text, lockkeeper.WithTTL(c.ttl))
	if err != nil {
		c.failWhole(err, t.refusals(c)...)
		return
	}

	holds := k.takeAll(lease, calls)
	w.mu.Lock()
	w.paths["ticket: adopted"]++
	t.adopted = append(t.adopted, holds)
	w.mu.Unlock()
	k.useHolds(lease, calls, holds)
}

// refusals records a failed adoption, and returns the errors that are true for it.
func (t *ticket) refusals(c *call) (allowed []string) {
	w := c.k.w
	w.mu.Lock()
	defer w.mu.Unlock()

	now := w.now()
	isHarmed := w.harmed(c.p.name, c.from, now) || c.countsReplicas()
	switch {
	case t.attempts > 1:
		w.paths["ticket: refused"]++
		allowed = append(allowed, "lost")
	case now >= t.until:
		w.paths["ticket: expired"]++
		allowed = append(allowed, "lost")
	case isHarmed && (len(t.calls) > 1 || c.countsReplicas() || w.sentinel): // an adopted lock was lost during the call
		allowed = append(allowed, "lost")
	}

	if isHarmed {
		allowed = append(allowed, "unavailable")
	}

	t.until = min(t.until, c.from) // the call may have given the locks back
	return allowed
}

func (w *world) tickets() (all []oracle.Ticket) {
	for _, t := range w.history.tickets {
		for i, passed := range t.holds {
			one := oracle.Ticket{Passed: passed.Hold, Until: t.until}
			for _, holds := range t.adopted {
				one.Adopted = append(one.Adopted, holds[i].Hold)
			}

			all = append(all, one)
		}
	}

	return all
}
