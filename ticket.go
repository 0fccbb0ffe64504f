package lockkeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"regexp"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file transfers a lock between processes. Pass assigns the lock to a new owner token that belongs to no client,
// and returns it in a ticket. Adopt transfers the lock from that owner.
//
// If either fails halfway, an undo cleans up in the background: it releases the lock after Pass, and restores the
// ticket after Adopt. A cleanup barrier makes the client's later calls wait for that undo.

// Pass ends the lease without releasing the lock, so that another process can finish the work. It returns a ticket
// for [Client.Adopt], a single line of ASCII that you can send with a job. A lease shared by [Reentrant] calls can't
// be passed.
//
// The lock is not renewed in transit, and expires after ttl unless it is adopted. ttl has the same limits as
// Config.TTL, and can't exceed Config.FailoverPause if that is set. Waiters can take up to a second to detect the
// expiry.
//
// Pass cancels the lease's contexts, including the one from [Lock.Do], so use a different context to send the ticket.
// A later Release does nothing, and Do returns its function's result.
//
// Pass retries until ctx is done or the lease expires, for at most 9 s. If the error matches [ErrUnavailable] or
// [ErrLost], no ticket is issued, the lease has ended, and the lock is released.
func (l *Lease) Pass(ctx context.Context, ttl time.Duration) (ticket string, err error) {
	c := l.lock.c
	leases := l.partsOrSelf()
	ttl = roundTTL(ttl)
	if err := c.cfg.checkTTL(ttl); err != nil {
		return "", err
	}

	if err := l.Err(); err != nil {
		_ = l.Release(ctx) // frees what a lost lease may still have; err says why there is no ticket
		return "", err
	}

	if err := checkContext(ctx); err != nil {
		return "", unavailable("pass", l.lock.name, err)
	}

	if err := c.beginPass(leases); err != nil {
		return "", err
	}

	defer c.tasks.EndWork()

	callDeadline := min(c.clock.DeadlineOf(ctx), c.clock.Now().Add(core.MaxRetry))
	ctx, cancel := outliveLease(ctx)
	defer cancel()

	owners := make([]string, len(leases))
	sent := make([]core.Unanswered, len(leases))
	parts := make([]string, len(leases))
	err = forEach(leases, func(i int, lease *Lease) (err error) {
		owners[i] = lease.lock.newTicketOwner(ttl)
		parts[i] = base64.RawURLEncoding.EncodeToString([]byte(lease.lock.key())) + "." + bareOwner(owners[i])
		sent[i], err = lease.passTo(ctx, owners[i], ttl, callDeadline)
		return err
	})
	for i, lease := range leases {
		lease.hold.undoUnanswered(ctx)
		if err != nil { // the lock may be with either owner, so release it for both
			h := lease.hold
			c.mu.Lock()
			h.startPendingReleaseLocked(ctx, core.Unanswered{})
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

// Adopt redeems a ticket from [Lease.Pass], without waiting and in one round trip per lock. The client must use the
// same Redis server and Config.Prefix as the one that issued the ticket. The options are as for [Client.Mutex].
//
// The new lease has the same kind and slot, a new owner token and a higher fencing token. The caller must release it
// or pass it on. As with [Lock.Try], defer [Lease.Release] and run the work under the context from [Lease.Bind].
//
// A ticket is single-use. If it has expired or was already adopted, the error matches [ErrLost], and the caller must
// not do the work.
//
// After any other error, Adopt rolls back, and the ticket stays valid for the rest of its TTL. If Redis is
// unresponsive, the rollback is retried in the background, and other clients may get ErrLost in the meantime. If the
// outage outlasts the adopted lock's TTL, both the lock and the ticket expire.
//
// Adopt waits for Redis for at most 3 s per lock, or for the TTL minus the safety margin if that is shorter.
func (c *Client) Adopt(ctx context.Context, ticket string, opts ...Option) (*Lease, error) {
	all, err := c.parseTicket(ticket, opts)
	if err != nil {
		return nil, err
	}

	if !c.tasks.BeginCall() {
		return nil, ErrClosed
	}

	defer c.tasks.EndWork()

	parts, err := adoptParts(ctx, all.parts)
	if err != nil {
		return nil, err
	}

	if len(parts) > 1 {
		return all.combineParts(parts), nil
	}

	parts[0].startMaxHold()
	return parts[0], nil
}

// ticketClient replaces the client ID in a ticket's owner.
const ticketClient = "ticket"

// ticketPart matches one lock in a ticket: its base64-encoded key and its interim owner, as KEY.ticket.END_TOKEN~N.
// END_ is omitted if the server's time was unknown, and ~N for a mutex. See newTicketOwner.
var ticketPart = regexp.MustCompile(`^([\w-]+)\.(` + ticketClient + `\.(?:\d+_)?[^\W_]{26,64}(?:~\d{1,5})?)$`)

// outliveLease returns a context that is canceled with ctx, except when Pass is the cause.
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

// newTicketOwner returns the owner of a lock in transit. It encodes the ticket's expiry in server milliseconds, so that
// a failed Adopt can restore it.
func (l *Lock) newTicketOwner(ttl time.Duration) string {
	token := rand.Text()
	if end := l.c.transport.ServerTime(l.c.clock.Now().Add(ttl)); end != 0 {
		token = strconv.FormatInt(end/1000, 10) + "_" + token
	}

	return script.ValueMark + ticketClient + "." + token + l.sharing.ownerSuffix()
}

// beginPass takes ownership of the leases, so that Release has no effect on them. Close waits until tasks.EndWork is
// called.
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

	c.tasks.BeginWork()
	return nil
}

// detachHold ends a lease and stops renewing it, without releasing the lock. It returns reason, or the earlier cause if
// the lease was already lost.
func (l *Lease) detachHold(reason error) error {
	c := l.lock.c
	h := l.hold
	why := l.finish(reason, directHooks)
	now := c.clock.Now()
	c.mu.Lock()
	defer c.mu.Unlock()

	l.released = true
	c.watchdog.Untrack(&h.core.Lease)
	if h.waitQueue != nil {
		h.waitQueue.dropHold(now, h)
	}

	return why
}

// passTo ends a lease, and gives its lock to the owner of a ticket. It returns the unanswered requests, which may still
// run.
func (l *Lease) passTo(ctx context.Context, owner string, ttl time.Duration, callDeadline core.Instant) (unanswered core.Unanswered, err error) {
	c := l.lock.c
	h := l.hold
	if why := l.detachHold(errPassed); why != errPassed {
		return unanswered, why
	}

	c.mu.Lock()
	until := min(h.core.Lease.Until(), callDeadline)
	used := max(h.core.Used(), h.core.Fence())
	c.mu.Unlock()
	for failures := 0; ; failures++ {
		now := c.clock.Now()
		deadline := c.health.StretchDeadline(now, min(until, now.Add(time.Second)), until)
		notAfter := c.transport.ServerTime(deadline)
		reply, err := l.lock.sendPass(ctx, deadline, lockproto.Transfer{
			Keys: &l.lock.keys, From: h.core.Owner, To: owner,
			TTL: lockproto.MillisOf(ttl), Label: ticketLabel(l.lock), NotAfter: notAfter, AboveFence: used,
		})
		if err == nil && lockproto.IsGone(reply) {
			return unanswered, l.changeEndToLoss(directHooks)
		}

		// A transfer has the same reply as an acquire.
		r := acquireRequest{lock: l.lock, Sent: now}
		result := r.readResponse(response{reply, err})
		switch result.Status {
		case core.NoAnswer:
			unanswered = core.Unanswered{Count: 1, Deadline: deadline, NotAfter: notAfter}
		case core.Granted:
			return unanswered, nil
		}

		again := c.clock.Now().Add(backoff.Delay(failures))
		givesUp := l.lock.endsWait(result.err) || result.Status == core.Rejected || again >= until
		if givesUp || c.clock.SleepUntil(ctx, again) != nil {
			return unanswered, &UnavailableError{Op: "pass", Name: l.lock.name, Err: result.err} // even if ctx is done, because the lease has ended
		}
	}
}

func ticketLabel(l *Lock) string { return "a ticket from " + l.options.Label }

// sendPass sends a transfer, and waits for the replicas that a grant of this lock needs.
func (l *Lock) sendPass(ctx context.Context, deadline core.Instant, transfer lockproto.Transfer) (any, error) {
	request := transfer.Encode(l.c.scripts)
	if l.needsReplicas() {
		return l.c.sendReplicated(ctx, replication.Need{AtLeast: l.replicas}, deadline, request)
	}

	return l.c.send(ctx, deadline, request)
}

// parseTicket returns a ticket's locks as a multi-lock.
func (c *Client) parseTicket(ticket string, opts []Option) (*Lock, error) {
	opts = append(slices.Clip(opts), option(func(l *Lock) {
		l.fail(l.checkExpiryOptions()) // while Reentrant is still set
		l.isReentrant = false
		l.source = ticketSource{}
	}))
	var locks []*Lock
	for part := range strings.SplitSeq(strings.TrimSpace(ticket), ",") {
		match := ticketPart.FindStringSubmatch(part)
		if match == nil || len(locks) == maxAll {
			return nil, invalidf("ticket of %d bytes: it was not returned by Pass, or was truncated or modified", len(ticket))
		}

		key, err := base64.RawURLEncoding.DecodeString(match[1])
		name, hasPrefix := strings.CutPrefix(string(key), c.cfg.Prefix)
		if err != nil || !hasPrefix {
			return nil, invalidf("ticket for the key %q: this client has the prefix %q", key, c.cfg.Prefix)
		}

		l := c.newLock(name, sharingOf(match[2]), opts)
		l.source = ticketSource{owner: script.ValueMark + match[2] + ":"}
		locks = append(locks, l)
	}

	all := c.All(locks...)
	return all, all.err
}

// adoptParts adopts a ticket's locks in name order, so the first lock decides a race between adopters.
func adoptParts(ctx context.Context, locks []*Lock) (parts []*Lease, err error) {
	// Prevent Close from releasing these locks: a failed Adopt must restore the ticket.
	mode := acquireMode{isReleasedByCall: true, defersMaxHold: true, until: core.Never}
	for _, l := range locks {
		var part *Lease
		part, err = l.acquire(ctx, mode)
		if err != nil {
			break
		}

		parts = append(parts, part)
	}

	if err == nil {
		err = handToCaller(parts)
	}

	switch {
	case err == nil:
		return parts, nil
	case errors.Is(err, ErrLost) && len(parts) > 0:
		freeTicket(ctx, locks, parts)
	default:
		restoreTicket(ctx, locks, parts)
	}

	return nil, err
}

// handToCaller makes adopted leases the caller's to release. It returns an error if one of them has ended.
func handToCaller(parts []*Lease) error {
	for _, part := range parts {
		if err := part.Err(); err != nil {
			return err
		}
	}

	c := parts[0].lock.c
	c.mu.Lock()
	defer c.mu.Unlock()

	if c.closed {
		return ErrClosed
	}

	for _, part := range parts {
		part.isReleasedByCall = false
	}

	return nil
}

// freeTicket releases the locks of a ticket that no call can adopt any more, because one of them is gone.
func freeTicket(ctx context.Context, locks []*Lock, adopted []*Lease) {
	for _, l := range locks[len(adopted):] {
		queueSource{}.undoAcquire(ctx, l, l.source.(ticketSource).owner, core.Unanswered{})
	}

	locks[0].c.abandonParts(ctx, adopted)
}

// restoreTicket returns the adopted locks to the ticket, and waits briefly for the result. It restores the first lock
// last, because an adopter that acquires it must find all the others.
func restoreTicket(ctx context.Context, locks []*Lock, adopted []*Lease) {
	c := locks[0].c
	firstKey := locks[0].key()
	now := c.clock.Now()
	until := min(now.Add(maxBarrierWait), max(now.Add(maxAbandonWait), c.clock.DeadlineOf(ctx)))
	ctx = context.WithoutCancel(ctx)
	if len(adopted) > 0 {
		c.startCleanup([]string{firstKey}, func() {
			if len(adopted) < len(locks) { // the failed lock is restored separately
				c.barriers.await(ctx, c.clock, locks[len(adopted)].key(), core.Never)
			}

			for _, part := range slices.Backward(adopted) {
				part.lock.source.rollBack(ctx, part)
			}
		})
	}

	c.barriers.await(ctx, c.clock, firstKey, until)
}

// A ticketSource acquires a lock by transferring it from the ticket's temporary owner.
type ticketSource struct{ owner string }

func (s ticketSource) sendAcquire(ctx context.Context, l *Lock, deadline core.Instant, a lockproto.Acquire) (any, error) {
	adopt := lockproto.Transfer{Keys: a.Keys, From: s.owner, To: a.Owner, TTL: a.TTL, Label: a.Label, NotAfter: a.NotAfter}
	reply, err := l.c.send(ctx, deadline, adopt.Encode(l.c.scripts))
	if err == nil && lockproto.IsGone(reply) {
		return nil, &LostError{Name: l.name, Reason: "its ticket has expired or was adopted before, or the lock was broken"}
	}

	return reply, err
}

func (s ticketSource) undoAcquire(ctx context.Context, l *Lock, owner string, unanswered core.Unanswered) {
	s.startRestore(ctx, l, owner, unanswered)
}

func (s ticketSource) rollBack(ctx context.Context, lease *Lease) {
	_ = lease.detachHold(errReleased) // a lost lease may still have its key
	h := lease.hold
	restored := s.startRestore(ctx, lease.lock, h.core.Owner, h.core.Unanswered)
	_ = backoff.Sleep(context.WithoutCancel(ctx), maxBarrierWait, restored) // the undo continues by itself
}

// startRestore starts an undo that returns an owner's hold to the ticket. The returned channel is closed on success or
// on the first failure.
func (s ticketSource) startRestore(ctx context.Context, l *Lock, owner string, unanswered core.Unanswered) <-chan struct{} {
	c := l.c
	u := newUndo(ctx, l, owner, unanswered, 0)
	u.send = func(ctx context.Context, deadline core.Instant) (lockproto.ReleaseReply, error) {
		restore := lockproto.Transfer{Keys: &l.keys, From: u.owner, To: s.owner, TTL: l.ttl, Label: ticketLabel(l), Restore: true}
		raw, err := c.sendReplicated(ctx, replication.Need{OnlyPrimary: true}, deadline, restore.Encode(c.scripts))
		if err != nil {
			return lockproto.ReleaseReply{}, err
		}

		return lockproto.ReadRelease(raw)
	}
	c.mu.Lock()
	defer c.mu.Unlock()

	return c.startUndoWithBarrierLocked(u)
}
