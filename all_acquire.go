package lockkeeper

import (
	"context"
	"crypto/rand"
	"slices"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
)

// maxSurveyWait is how long the first All of a client waits to learn whether its Conn leads to one server.
const maxSurveyWait = 100 * time.Millisecond

// takeFreeParts takes all locks of All with one request, if they are free and have no waiters. Otherwise it returns
// no leases, but a lock that is in the way if it knows one, or an error if the request had no usable answer.
func (l *Lock) takeFreeParts(ctx context.Context, mode acquireMode) (parts []*Lease, busy *Lock, err error) {
	c, t := l.c, l.c.transport
	if len(l.parts) < 2 || t.isSlowOrDown(l.parts[0].keys[0]) || slices.ContainsFunc(l.parts, (*Lock).needsReplicas) {
		return nil, nil, nil
	}
	if isInUse, held := l.partsInUse(); isInUse || !l.reachesAllParts(ctx) {
		return nil, held, nil
	}
	start, now := time.Now(), c.clock.about()
	bound := min(c.clock.deadlineOf(ctx), now.Add(core.RequestFirst))
	notAfter := t.serverTime(bound)
	requests := l.requestsForParts(now)
	keys, args := packAcquireAll(requests, notAfter)
	keys = c.scripts.pauseKeys.appendTo(keys)
	reply, err := t.run(ctx, c.scripts.acquireAll, bound, keys, args)
	t.layout.splits(keys, err)
	if gate.IsUnsent(err) {
		return nil, nil, err
	}
	if reply == int64(0) || noEffect(err) {
		return nil, nil, nil
	}
	if n, _ := reply.(int64); n < -1 && n >= -1-int64(len(l.parts)) {
		return nil, l.parts[-n-2], nil
	}
	grants := readGrants(requests, reply, c.clock.now())
	if grants == nil {
		var loose core.Loose
		if err != nil && classifyError(err).Answer == core.NoAnswer {
			loose = core.Loose{Count: 1, Bound: bound, NotAfter: notAfter, Only: true}
		}
		c.withdrawRequests(ctx, requests, loose)
		return nil, nil, err
	}
	parts, err = l.beginHolds(ctx, mode, requests, grants, start)
	return parts, nil, err
}

// requestsForParts returns a request for each lock of All. Their owners have the same token, so that Redis can give
// one value to all locks that are alike.
func (l *Lock) requestsForParts(now core.Instant) []acquireRequest {
	requests := make([]acquireRequest, len(l.parts))
	token := rand.Text()
	var owner string
	for i, part := range l.parts {
		if i == 0 || part.sharing != l.parts[i-1].sharing {
			owner = part.ownerWith(token)
		}
		requests[i] = acquireRequest{lock: part, Request: core.Request{Owner: owner, Kind: part.kind, Sent: now}}
	}
	return requests
}

// packAcquireAll returns the keys and the arguments of lua/acquireall.lua.
func packAcquireAll(requests []acquireRequest, notAfter int64) (keys, args []string) {
	n := len(requests)
	keys = make([]string, 3*n)
	args = append(make([]string, 0, 1+3*n), strconv.FormatInt(notAfter, 10))
	for i := range requests {
		l := requests[i].lock
		keys[i], keys[n+i], keys[2*n+i] = l.keys[0], l.keys[2], l.keys[1]
		args = append(args, requests[i].Owner, l.ttl, l.label)
	}
	return keys, trimRepeats(args, 3)
}

// trimRepeats removes the groups of size arguments at the end that only repeat the group before them.
func trimRepeats(args []string, size int) []string {
	end := len(args)
	for end >= 2*size && slices.Equal(args[end-2*size:end-size], args[end-size:end]) {
		end -= size
	}
	return args[:end]
}

// partsInUse reports whether another call of this process holds or waits for a lock of All. held is one that it holds, or nil.
func (l *Lock) partsInUse() (isInUse bool, held *Lock) {
	c := l.c
	c.mu.Lock()
	defer c.mu.Unlock()
	for _, part := range l.parts {
		ln := c.lines[part.keys[0]]
		if ln != nil && ln.core.Hold() != nil {
			return true, part
		}
		isInUse = isInUse || ln != nil || c.sharerQueues[sharerQueueKey{part.keys[0], part.sharing.slots}] != nil
	}
	return isInUse, nil
}

// reachesAllParts reports whether one request can reach all locks of All.
func (l *Lock) reachesAllParts(ctx context.Context) bool {
	c, t := l.c, l.c.transport
	keyOf := func(i int) string { return l.parts[i].keys[0] }
	if t.hasOneAddress() && !t.reachesAll(len(l.parts), keyOf) {
		if surveyed := t.startSurvey(ctx); surveyed != nil {
			now := c.clock.now()
			_ = backoff.Sleep(ctx, min(maxSurveyWait, c.clock.deadlineOf(ctx).Sub(now)/4), surveyed) // the next step notices the end of ctx
		}
	}
	return t.reachesAll(len(l.parts), keyOf) && ctx.Err() == nil
}

// readGrants reads a reply of lua/acquireall.lua. It returns nil unless each lock is granted, and still valid now.
func readGrants(requests []acquireRequest, reply any, now core.Instant) []core.Grant {
	fences, _ := reply.([]any)
	if len(fences) == 1+len(requests) {
		reply = fences[0]
	}
	if _, isTime := reply.(string); !isTime {
		return nil
	}
	serverTime := number(reply)
	grants := make([]core.Grant, len(requests))
	for i := range requests {
		r, fence := &requests[i], serverTime
		if fences != nil {
			fence = number(fences[1+i])
		}
		result := r.readGrant(fence, serverTime, core.Grant{})
		if result.Answer != core.Granted || now >= r.Kind.Terms.Until(r.Sent) {
			return nil
		}
		grants[i] = result.Grant
	}
	return grants
}

// withdrawRequests gives back whatever these requests have taken.
func (c *Client) withdrawRequests(ctx context.Context, requests []acquireRequest, loose core.Loose) {
	c.mu.Lock()
	defer c.mu.Unlock()
	for i := range requests {
		c.withdrawLocked(newUndo(ctx, requests[i].lock, requests[i].Owner, loose, 0))
	}
}

// beginHolds makes the leases for the locks that one request has taken.
func (l *Lock) beginHolds(ctx context.Context, mode acquireMode, requests []acquireRequest, grants []core.Grant, start time.Time) ([]*Lease, error) {
	c := l.c
	now := c.clock.now()
	parts := make([]*Lease, len(requests))
	for i := range requests {
		part, err := requests[i].beginHold(ctx, mode, grants[i], now, core.Loose{})
		if err != nil {
			c.withdrawRequests(ctx, requests[i+1:], core.Loose{})
			_ = releaseParts(ctx, parts[:i]) // the TTL frees a lock whose release fails
			return nil, err
		}
		parts[i] = part
	}
	if mode.waits && ctx.Err() == context.Canceled {
		_ = releaseParts(ctx, parts) // the TTL frees a lock whose release fails
		return nil, nil
	}
	if c.cfg.Trace != nil {
		for _, part := range parts {
			part.lock.traceAcquire(AcquireTrace{Context: ctx, Name: part.lock.name, Wait: mode.waits, Took: time.Since(start), Lease: part})
		}
	}
	return parts, nil
}
