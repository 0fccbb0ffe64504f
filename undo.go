package lockkeeper

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/gate"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// maxUndos limits the undos of a client. The TTL frees the locks of further ones.
const maxUndos = 10_000

// An undo gives back the lock or the place in the line that an owner has or may still get. core.Undo decides when it
// asks, and the backlog of its server sends the requests. The client's mutex guards it.
type undo struct {
	background backgroundContext
	lock       *Lock
	owner      string
	used       string // the last fence that the owner has used, if the server can't know it
	loose      core.Loose
	machine    core.Undo
	request    *backlogged

	// send sends one request, and returns a reply as lua/release.lua has it.
	send func(ctx context.Context, bound core.Instant) (any, error)

	ttl          time.Duration // for which the server may keep what the owner has
	insistsUntil core.Instant  // until then, a failure does not make Close give it up

	atEnd         func(isFreed bool)
	endWithdrawal func() // see Client.withdrawLocked
}

// undos are those of a client that have not ended.
type undos struct {
	count    int
	ofLoose  map[lockOwner]*undo // that wait for the answer to a request of their owner
	leftOut  int                 // how many have not fit since the client began
	warnedAt core.Instant
}

// newUndo describes an undo by a release. ctx only gives it values. used is the last fence that the owner has used, or 0.
func newUndo(ctx context.Context, l *Lock, owner string, loose core.Loose, used uint64) *undo {
	u := &undo{lock: l, owner: owner, used: digits(used), loose: loose, atEnd: func(bool) {}, endWithdrawal: func() {}}
	u.background, u.ttl = *l.c.tasks.withValuesOf(ctx), l.kind.Terms.TTL
	u.send, u.request = u.sendRelease, newBacklogged(u.prepare)
	return u
}

func (u *undo) id() lockOwner { return lockOwner{u.lock.keys[0], u.owner} }

// undoLocked starts an undo by a release. c.mu must be held.
func (c *Client) undoLocked(ctx context.Context, l *Lock, owner string, loose core.Loose, used uint64) {
	c.startUndoLocked(newUndo(ctx, l, owner, loose, used))
}

// withdrawLocked starts an undo that a later Try of this client waits for. It returns a channel that is closed when the
// undo has succeeded, or has failed for the first time. c.mu must be held.
func (c *Client) withdrawLocked(u *undo) <-chan struct{} {
	w := c.withdrawals.begin(u.lock.keys[0], c.clock.now())
	u.endWithdrawal = w.end
	c.startUndoLocked(u)
	return w.ended
}

func (c *Client) startUndoLocked(u *undo) {
	now := c.clock.now()
	if c.undos.count >= maxUndos {
		u.endWithdrawal()
		u.atEnd(false)
		c.countLeftOutLocked(now)
		return
	}
	c.undos.count++
	if u.loose.Count > 0 {
		c.undos.ofLoose[u.id()] = u
	}
	u.machine = core.NewUndo(now, u.loose, u.ttl)
	u.schedule(now)
}

// countLeftOutLocked counts an undo that does not fit, and logs the count once a second at most.
func (c *Client) countLeftOutLocked(now core.Instant) {
	c.undos.leftOut++
	if count := c.undos.leftOut; count == 1 || now.Sub(c.undos.warnedAt) >= time.Second {
		c.undos.warnedAt = now
		c.cfg.Logger.Warn("too many requests have had no answer; the TTL frees the locks that they may have taken", "total", count)
	}
}

// handleStaleReply handles the reply to a request whose owner is not in use any more. c.mu must be held.
func (c *Client) handleStaleReply(ctx context.Context, l *Lock, owner string, r core.Reply) {
	id := lockOwner{l.keys[0], owner}
	u := c.undos.ofLoose[id]
	switch {
	case r.Answer == core.NoAnswer:
	case u != nil:
		u.machine.Answered()
		if u.request.task.IsWaiting() {
			u.schedule(c.clock.now())
		}
	case (r.Answer == core.Granted || r.Answer == core.Held) && !c.isReleasing(id):
		// The undo ran first: the owner may have the lock, or a place in the line, since then.
		c.undoLocked(ctx, l, owner, core.Loose{}, r.Grant.Last)
	}
}

// isReleasing reports whether a release of the owner is being retried. No undo may run beside it, or the
// release would find the lock gone.
func (c *Client) isReleasing(id lockOwner) bool {
	_, giving := c.releasing[id]
	return giving
}

// serveLineLocked lets the sharers at the head of a line in. The script unshare does that whenever it runs, so the
// client sends it for an owner that does not exist.
func (c *Client) serveLineLocked(ctx context.Context, key string) {
	owner := script.ValueMark + c.id + ".0~0:"
	c.undoLocked(ctx, c.lockOfKey(key, sharingOf(owner)), owner, core.Loose{}, 0)
}

func (u *undo) schedule(due core.Instant) {
	u.lock.c.scheduleLocked(u.request, undoBacklog, u.lock.keys[0], due)
}

// prepare implements backlogged.prepare.
func (u *undo) prepare(now core.Instant) func() bool {
	c := u.lock.c
	step := u.machine.Resume(now)
	if step.Do != core.Send || u.request.backlog.isGivenUp && now >= u.insistsUntil {
		u.end(false)
		return nil
	}
	var ctx context.Context = &u.background
	if u.machine.IsAfterFailure() {
		ctx = gate.WithPriority(ctx, gate.Backlog)
	}
	bound := c.transport.link.stretchBound(now, step.Until, now.Add(min(u.ttl, core.MaxRetry)))
	return func() bool {
		reply, err := u.send(ctx, bound)
		u.handleResponse(now, response{reply, err})
		return err != nil && classifyError(err).Answer.IsFailure()
	}
}

// handleResponse ends the undo, or schedules its next request. It needs no mutex.
func (u *undo) handleResponse(sent core.Instant, got response) {
	c := u.lock.c
	deleted, serverTime, err := readRelease(got.reply, got.err)
	c.transport.noteServerTime(sent, serverTime)
	c.mu.Lock()
	defer c.mu.Unlock()
	now := c.clock.now()
	if c.closed && now >= u.insistsUntil {
		u.machine.Hurry()
	}
	var step core.GiveBack
	if err != nil {
		u.endWithdrawal() // a Try has to find out by itself whether Redis works
	}
	switch {
	case err == nil:
		step = u.machine.Done(now, deleted, serverTime)
	case errors.Is(err, script.ErrClientClosed):
		step.Do = core.Leave
	case classifyError(err).Answer == core.Rejected:
		step = u.machine.Refused(now)
	default:
		step = u.machine.Failed(now)
	}
	if step.Do != core.Sleep {
		u.end(step.Do == core.Freed)
		return
	}
	u.schedule(step.Until)
}

func (u *undo) end(isFreed bool) {
	u.atEnd(isFreed)
	u.endWithdrawal()
	all := &u.lock.c.undos
	all.count--
	if all.ofLoose[u.id()] == u {
		delete(all.ofLoose, u.id())
	}
}

// sendRelease gives up whatever the owner has: the lock or a place in the line. It needs no mutex.
func (u *undo) sendRelease(ctx context.Context, bound core.Instant) (any, error) {
	l, c := u.lock, u.lock.c
	reply, err := l.scripts.release.run(ctx, bound, l.scriptKeys(), []string{u.owner, u.used})
	if v, _ := reply.([]any); len(v) == 2 && v[1] == "shared" { // the sharers behind this writer may enter now
		c.mu.Lock()
		defer c.mu.Unlock()
		c.serveLineLocked(ctx, l.keys[0])
	}
	return reply, err
}

// readRelease reads a reply of lua/release.lua about the lock alone. If the owner did not have the lock, it returns
// the server's time.
func readRelease(reply any, requestErr error) (deleted bool, serverTime int64, err error) {
	if requestErr != nil {
		return false, 0, requestErr
	}
	switch v := reply.(type) {
	case int64:
		return v == 1, 0, nil
	case []any:
		if len(v) == 1 || (len(v) == 2 && v[1] == "shared") {
			return false, number(v[0]), nil
		}
	}
	return false, 0, unexpected(reply)
}
