package lockkeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// ticketClient stands in a ticket's owner where others have the id of their client.
const ticketClient = "ticket"

// ticketPart matches what a ticket has for each lock: its key in base64, and the owner that has it meanwhile.
var ticketPart = regexp.MustCompile(`^([\w-]+)\.(` + ticketClient + `\.(?:\d+_)?[^\W_]{26,64}(?:~\d{1,5})?)$`)

// Pass ends the lease but keeps its lock, so that another process can finish the work. It returns a ticket for
// [Client.Adopt]: a line of ASCII to send along with a job. No process renews the lock in between, so it is free after
// ttl unless the ticket is adopted. ttl follows the rules of Config.TTL, and can't exceed a Config.FailoverPause.
//
// The contexts of the lease end, as for Release, so send the ticket with another context than the one that Do has
// passed to its function. A later Release does nothing, and Do returns the result of that function.
//
// Pass retries until ctx or the lease ends, for 9 s at most. If the error matches ErrUnavailable or ErrLost, there is no
// ticket, the lease is over, and the lock is given back. A lease that Reentrant shares among calls can't be passed.
func (l *Lease) Pass(ctx context.Context, ttl time.Duration) (ticket string, err error) {
	c, leases := l.lock.c, l.singles()
	ttl = roundTTL(ttl)
	if err := c.cfg.checkTTL(ttl); err != nil {
		return "", err
	}
	if err := l.Err(); err != nil {
		_ = l.Release(ctx)
		return "", err
	}
	if err := notStarted(ctx); err != nil {
		return "", unavailable("pass", l.lock.name, err)
	}
	if err := c.beginPass(leases); err != nil {
		return "", err
	}
	defer c.tasks.endWork()
	deadline := min(c.clock.deadlineOf(ctx), c.clock.now().Add(core.MaxRetry))
	ctx, cancel := outliveLease(ctx)
	defer cancel()
	owners, sent, parts := make([]string, len(leases)), make([]core.Loose, len(leases)), make([]string, len(leases))
	err = forEach(leases, func(i int, lease *Lease) (err error) {
		owners[i] = lease.lock.newTicketOwner(ttl)
		parts[i] = base64.RawURLEncoding.EncodeToString([]byte(lease.lock.keys[0])) + "." + bareOwner(owners[i])
		sent[i], err = lease.passTo(ctx, owners[i], ttl, deadline)
		return err
	})
	for i, lease := range leases {
		lease.hold.undoUnanswered(ctx)
		if h := lease.hold; err != nil {
			c.mu.Lock()
			h.startPendingReleaseLocked(ctx, core.Loose{})
			ofTicket := newUndo(ctx, h.lock, owners[i], sent[i], 0)
			ofTicket.ttl = max(ofTicket.ttl, ttl)
			c.startUndoLocked(ofTicket)
			c.mu.Unlock()
		}
	}
	if err != nil {
		return "", err
	}
	return strings.Join(parts, ","), nil
}

// outliveLease returns a context that ends with ctx, unless that ends because its lease was passed on.
func outliveLease(ctx context.Context) (context.Context, context.CancelFunc) {
	outliving, cancel := context.WithCancelCause(context.WithoutCancel(ctx))
	stop := context.AfterFunc(ctx, func() {
		if cause := context.Cause(ctx); cause != errPassed {
			cancel(cause)
		}
	})
	return outliving, func() {
		stop()
		cancel(nil)
	}
}

// newTicketOwner returns the owner that has a lock while it is passed on. It names the server time in ms at which the
// ticket ends, so that a failed Adopt can restore it.
func (l *Lock) newTicketOwner(ttl time.Duration) string {
	token := rand.Text()
	if end := l.c.transport.serverTime(l.c.clock.now().Add(ttl)); end != 0 {
		token = strconv.FormatInt(end/1000, 10) + "_" + token
	}
	return script.ValueMark + ticketClient + "." + token + l.sharing.ownerEnd()
}

// beginPass takes the leases from their caller, so that no Release gives them back. Close waits until tasks.endWork is called.
func (c *Client) beginPass(leases []*Lease) error {
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, l := range leases {
		switch {
		case c.closed:
			return ErrClosed
		case l.released:
			return cmp.Or(l.err, errPassed)
		case l.outer != nil || l.hasInnerLocked():
			return invalidf("%q: a lease can't be passed on while a reentrant call shares it", l.lock.name)
		}
	}
	for _, l := range leases {
		l.released = true
		c.releasing[l.hold.id()] = struct{}{}
	}
	c.tasks.beginWork()
	return nil
}

// detachHold ends a lease for a reason, and takes its hold away from the keeper and the line. It returns why the lease
// is over, which is another reason if it was lost before.
func (l *Lease) detachHold(reason error) error {
	c, h := l.lock.c, l.hold
	why := l.finish(reason)
	now := c.clock.now()
	c.mu.Lock()
	defer c.mu.Unlock()
	l.released = true
	c.keeper.Drop(&h.core.Lease)
	if h.line != nil {
		h.line.dropHold(now, h)
	}
	return why
}

// passTo ends a lease, and gives its hold to the owner of a ticket. It returns the requests that may still run.
func (l *Lease) passTo(ctx context.Context, owner string, ttl time.Duration, deadline core.Instant) (loose core.Loose, err error) {
	c, t, h := l.lock.c, l.lock.c.transport, l.hold
	if why := l.detachHold(errPassed); why != errPassed {
		return loose, why
	}
	c.mu.Lock()
	until, used := min(h.core.Lease.Until(), deadline), max(h.core.Used(), h.core.Fence())
	c.mu.Unlock()
	for failures := 0; ; failures++ {
		now := c.clock.now()
		bound := t.link.stretchBound(now, min(until, now.Add(time.Second)), until)
		notAfter := t.serverTime(bound)
		args := []string{owner, millis(ttl), ticketLabel(l.lock), strconv.FormatInt(notAfter, 10), h.core.Owner, digits(used)}
		reply, err := l.lock.sendPass(ctx, bound, args)
		if err == nil && reply == int64(0) {
			return loose, l.markTaken()
		}
		r := acquireRequest{lock: l.lock, Request: core.Request{Sent: now}}
		result := r.readResponse(response{reply, err})
		switch result.Answer {
		case core.NoAnswer:
			loose = core.Loose{Count: 1, Bound: bound, NotAfter: notAfter}
		case core.Granted:
			return loose, nil
		}
		again := c.clock.now().Add(backoff.Delay(failures))
		if l.lock.endsWait(result.err) || result.Answer == core.Rejected || again >= until || c.clock.sleep(ctx, again) != nil {
			return loose, &UnavailableError{Op: "pass", Name: l.lock.name, Err: result.err} // the lease is over, unlike after notStarted
		}
	}
}

func ticketLabel(l *Lock) string { return "a ticket from " + l.label }

// transferKeys returns the keys of lua/transfer.lua, which has those of a sharer for a mutex too.
func (l *Lock) transferKeys() []string {
	keys := l.keys
	keys[4], keys[5] = core.GroupKeys(keys[2])
	return l.c.scripts.pauseKeys.appendTo(keys[:])
}

// sendPass runs transfer.lua, and waits for the replicas that a grant of this lock needs.
func (l *Lock) sendPass(ctx context.Context, bound core.Instant, args []string) (any, error) {
	c := l.c
	if l.needsReplicas() {
		return c.transport.runReplicated(ctx, replication.Need{AtLeast: l.replicas}, c.scripts.transfer, bound, l.transferKeys(), args)
	}
	return c.transport.run(ctx, c.scripts.transfer, bound, l.transferKeys(), args)
}
