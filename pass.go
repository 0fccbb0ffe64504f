package lockkeeper

import (
	"cmp"
	"context"
	"crypto/rand"
	"encoding/base64"
	"errors"
	"fmt"
	"regexp"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// ticketClient stands in a ticket's owner where others have the id of their client.
const ticketClient = "ticket"

var (
	// errPassed is Err of a lease that was passed on.
	errPassed = fmt.Errorf("%w: the lease was passed on", ErrNotHeld)

	errTicketGone = errors.New("its ticket has expired or was adopted before, or the lock was broken")

	// ticketPart matches what a ticket has for each lock: its key in base64, and the owner that has it meanwhile.
	ticketPart = regexp.MustCompile(`^([\w-]+)\.(` + ticketClient + `\.\w{26,64}(?:~\d{1,5})?)$`)
)

// Pass ends the lease but keeps its lock, so that another process can finish the work. It returns a ticket for
// [Client.Adopt]: a line of ASCII to send along with a job. No process renews the lock in between, so it is free after
// ttl unless the ticket is adopted. ttl follows the rules of Config.TTL, and can't exceed a Config.FailoverPause.
//
// The contexts of the lease end, as for Release, so send the ticket with another context than the one that Do has
// passed to its function. A later Release does nothing, and Do returns the result of that function.
//
// Pass retries until ctx or the lease ends. If the error matches ErrUnavailable or ErrLost, there is no
// ticket, the lease is over, and the lock is given back. A lease that Reentrant shares among calls can't be passed.
func (l *Lease) Pass(ctx context.Context, ttl time.Duration) (ticket string, err error) {
	c, leases := l.lock.c, l.singles()
	if err := cmp.Or(checkTTL(ttl), checkPause(c.cfg.FailoverPause, ttl)); err != nil {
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
	defer c.done()
	owners, sent, parts := make([]string, len(leases)), make([]core.Loose, len(leases)), make([]string, len(leases))
	err = eachLease(leases, func(i int, lease *Lease) (err error) {
		owners[i] = script.ValueMark + ticketClient + "." + rand.Text() + lease.lock.sharing.ownerEnd()
		parts[i] = base64.RawURLEncoding.EncodeToString([]byte(lease.lock.keys[0])) + "." + bareOwner(owners[i])
		sent[i], err = lease.passTo(ctx, owners[i], ttl)
		return err
	})
	for i, lease := range leases {
		lease.hold.undoUnanswered()
		if h := lease.hold; err != nil {
			c.mu.Lock()
			c.undoLocked(h.lock, h.core.Owner, core.Loose{}, h.core.Used())
			c.undoLocked(h.lock, owners[i], sent[i], 0)
			c.mu.Unlock()
		}
	}
	if err != nil {
		return "", err
	}
	return strings.Join(parts, ","), nil
}

// beginPass takes the leases from their caller, so that no Release gives them back. Close waits until done is called.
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
		l.released, c.giving[l.hold.core.Owner] = true, struct{}{}
	}
	c.pending++
	return nil
}

// passTo ends a lease, and gives its hold to the owner of a ticket. It returns the requests that may still run.
func (l *Lease) passTo(ctx context.Context, owner string, ttl time.Duration) (loose core.Loose, err error) {
	c, h := l.lock.c, l.hold
	why := l.finish(errPassed)
	now := c.clock.now()
	c.mu.Lock()
	c.keeper.Drop(&h.core.Lease)
	if h.line != nil {
		h.line.apply(now, h.line.core.Lost(now, h.core))
	}
	until, used := min(h.core.Lease.Until(), c.deadlineOf(ctx)), max(h.core.Used(), h.core.Fence())
	c.mu.Unlock()
	if why != errPassed {
		return loose, why
	}
	lock := *l.lock
	lock.addGroupKeys()
	lock.ticket = owner
	for failures := 0; ; failures++ {
		bound := c.link.stretchBound(now, min(until, now.Add(time.Second)), until)
		notAfter := c.serverTime(bound)
		args := []string{owner, millis(ttl), "a ticket from " + lock.label, strconv.FormatInt(notAfter, 10), h.core.Owner, digits(used)}
		reply, err := lock.sendTransfer(ctx, bound, args)
		r := troubled(err)
		if err == nil {
			q := question{lock: &lock, Question: core.Question{Sent: now}}
			r, _, err = q.read(reply)
		}
		switch {
		case r.Answer == core.NoAnswer:
			loose = core.Loose{Count: 1, Bound: bound, NotAfter: notAfter}
		case r.Answer == core.Granted:
			return loose, nil
		case errors.Is(err, errTicketGone):
			return loose, l.markTaken()
		}
		again := c.clock.now().Add(script.Backoff(failures))
		if lock.endsWait(err) || r.Answer == core.Rejected || again >= until || c.clock.sleep(ctx, again) != nil {
			return loose, unavailable("pass", lock.name, err)
		}
		now = c.clock.now()
	}
}

// sendTransfer runs transfer.lua, and waits for the replicas that a grant of this lock needs.
func (l *Lock) sendTransfer(ctx context.Context, bound core.Instant, args []string) (any, error) {
	c := l.c
	keys := c.pauseKeys.appendTo(l.keys[:])
	if l.needsReplicas() {
		return c.ensure(ctx, script.Need{AtLeast: l.replicas}, c.grantScripts.transfer, bound, keys, args)
	}
	return c.run(ctx, c.grantScripts.transfer, bound, keys, args)
}

// Adopt takes over the lock that [Lease.Pass] has kept, in one round trip and without waiting. The lease is of the same
// kind and has the same slot, but a new owner and a larger fence. The caller releases it, or passes it on again. The
// options are those of Mutex. The client needs the server and the Config.Prefix of the one that made the ticket.
//
// A ticket works once. If it has expired or was adopted before, the error matches ErrLost, and the work must not be
// done. If the error matches ErrUnavailable, the ticket may be used up, and then the lock is given back.
// A ticket of All costs a round trip for each lock; if the first one gets no answer, the others stay until its ttl.
func (c *Client) Adopt(ctx context.Context, ticket string, opts ...Option) (*Lease, error) {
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
		l := c.Mutex(name, opts...).asSharer(sharingOf(match[2]))
		l.addGroupKeys()
		l.ticket, l.isReentrant = script.ValueMark+match[2]+":", false
		locks = append(locks, l)
	}
	if len(locks) == 1 {
		return locks[0].Try(ctx)
	}
	return c.All(locks...).Try(ctx)
}
