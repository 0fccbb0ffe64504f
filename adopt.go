package lockkeeper

import (
	"context"
	"encoding/base64"
	"errors"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/replication"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// Adopt takes over the lock that [Lease.Pass] has kept, in one round trip and without waiting. The lease is of the same
// kind and has the same slot, but a new owner and a larger fence. The caller releases it, or passes it on again. The
// options are those of Mutex. The client needs the server and the Config.Prefix of the one that made the ticket.
// A ticket of All costs a round trip for each lock.
//
// A ticket works once. If it has expired or was adopted before, the error matches ErrLost, and the work must not be
// done. After any other error, the ticket stays valid for the rest of its ttl: Adopt gives back to the ticket what it
// has taken. If Redis does not answer, the client keeps trying in the background, and other clients may get ErrLost.
// If the outage outlasts the TTL of the adopted lock, that lock expires, and the ticket with it.
func (c *Client) Adopt(ctx context.Context, ticket string, opts ...Option) (*Lease, error) {
	all, err := c.parseTicket(ticket, opts)
	if err != nil {
		return nil, err
	}
	if !c.tasks.beginCall() {
		return nil, ErrClosed
	}
	defer c.tasks.endWork()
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

// parseTicket returns the locks of a ticket as one lock of All.
func (c *Client) parseTicket(ticket string, opts []Option) (*Lock, error) {
	opts = append(slices.Clip(opts), option(func(l *Lock) { l.isReentrant, l.source = false, ticketSource{} }))
	var locks []*Lock
	for part := range strings.SplitSeq(strings.TrimSpace(ticket), ",") {
		match := ticketPart.FindStringSubmatch(part)
		if match == nil || len(locks) == maxAll {
			return nil, invalidf("ticket of %d bytes: it is not one that Pass has returned, or it was cut or changed", len(ticket))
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

// adoptParts adopts the locks of a ticket in the order of their names, so the first one decides among several adopters.
func adoptParts(ctx context.Context, locks []*Lock) (parts []*Lease, err error) {
	mode := acquireMode{isScoped: true, defersMaxHold: true, until: core.Never} // Close must not release what belongs to the ticket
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
		part.isScoped = false
	}
	return nil
}

// freeTicket releases the locks of a ticket that no call can adopt any more, because one of them is gone.
func freeTicket(ctx context.Context, locks []*Lock, adopted []*Lease) {
	for _, l := range locks[len(adopted):] {
		lineSource{}.undoAcquire(ctx, l, l.source.(ticketSource).owner, core.Loose{})
	}
	locks[0].c.abandonParts(ctx, adopted)
}

// restoreTicket gives the adopted locks back to the ticket, and waits a little for that. It restores the first
// lock last, because an adopter that gets that lock must find all the others.
func restoreTicket(ctx context.Context, locks []*Lock, adopted []*Lease) {
	c, firstKey := locks[0].c, locks[0].keys[0]
	now := c.clock.now()
	until := min(now.Add(maxWithdrawal), max(now.Add(maxGiveBack), c.clock.deadlineOf(ctx)))
	ctx = context.WithoutCancel(ctx)
	if len(adopted) > 0 {
		c.startWithdrawal([]string{firstKey}, func() {
			if len(adopted) < len(locks) { // the lock that has failed is given back already
				c.withdrawals.await(ctx, c.clock, locks[len(adopted)].keys[0], core.Never)
			}
			for _, part := range slices.Backward(adopted) {
				part.lock.source.giveBack(ctx, part)
			}
		})
	}
	c.withdrawals.await(ctx, c.clock, firstKey, until)
}

// A ticketSource is the source of a lock that is adopted: the owner to which Pass has given it.
type ticketSource struct{ owner string }

func (s ticketSource) sendAcquire(ctx context.Context, l *Lock, bound core.Instant, args []string) (any, error) {
	reply, err := l.c.transport.run(ctx, l.c.scripts.transfer, bound, l.transferKeys(), append(args, s.owner, "0"))
	if err == nil && reply == int64(0) {
		return nil, &LostError{Name: l.name, Reason: "its ticket has expired or was adopted before, or the lock was broken"}
	}
	return reply, err
}

func (s ticketSource) undoAcquire(ctx context.Context, l *Lock, owner string, loose core.Loose) {
	s.startRestore(ctx, l, owner, loose)
}

func (s ticketSource) giveBack(ctx context.Context, lease *Lease) {
	_ = lease.detachHold(errReleased) // a lost lease may still have its key
	h := lease.hold
	restored := s.startRestore(ctx, lease.lock, h.core.Owner, h.core.Loose)
	_ = backoff.Sleep(context.WithoutCancel(ctx), maxWithdrawal, restored) // the undo goes on by itself
}

// startRestore starts an undo that gives the hold of an owner back to the ticket. It returns a channel that is closed
// when that has succeeded, or has failed for the first time.
func (s ticketSource) startRestore(ctx context.Context, l *Lock, owner string, loose core.Loose) <-chan struct{} {
	c := l.c
	u := newUndo(ctx, l, owner, loose, 0)
	u.send = func(ctx context.Context, bound core.Instant) (any, error) {
		args := []string{s.owner, l.ttl, ticketLabel(l), "0", u.owner, "0", "restore"}
		return c.transport.runReplicated(ctx, replication.Need{OnlyPrimary: true}, c.scripts.transfer, bound, l.transferKeys(), args)
	}
	c.mu.Lock()
	defer c.mu.Unlock()
	return c.withdrawLocked(u)
}
