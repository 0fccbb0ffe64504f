package lockkeeper

import (
	"cmp"
	"container/list"
	"context"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file implements locks with several concurrent holders, called sharers: readers and semaphore holders. Unlike mutex
// callers, the sharers in a process need several queue positions in Redis, which a sharerQueue manages. Each position has
// its own owner token and its own waitQueue, which sends its requests.

// MaxSlots is the maximum number of concurrent holders of a semaphore or shared lock.
const MaxSlots = 10_000

// Semaphore returns a lock that allows up to n concurrent holders, where n is 1 to [MaxSlots]. Callers are served in
// arrival order, and a crashed holder's slot is freed after its TTL. A mutex with the same name excludes all holders.
// The name and options are as for [Client.Mutex].
//
// Each holder has its own lease, fencing token and [Lease.Slot]. Several tokens are valid at the same time, so a data
// store must not compare tokens from different slots.
//
// A caller is admitted while there are fewer holders than its own n, so you can change n in a rolling deploy. The
// number of holders never exceeds the largest n. Config.Logger receives a warning while callers disagree.
func (c *Client) Semaphore(name string, n int, opts ...Option) *Lock {
	l := c.newLock(name, sharing{isSharer: true, slots: n}, opts)
	if n < 1 || n > MaxSlots {
		l.fail(invalidf("semaphore %q with %d slots: it can have 1 to %d", name, n, MaxSlots))
	}

	return l
}

// Shared returns the read side of a read-write lock. The write side is the mutex with the same name. Up to [MaxSlots]
// readers can hold the lock concurrently, but never together with a writer. The name and options are as for
// [Client.Mutex].
//
// Readers and writers share one wait queue, so neither starves: a new reader queues behind a waiting writer. A read
// lock can't be upgraded; release it first.
func (c *Client) Shared(name string, opts ...Option) *Lock {
	return c.newLock(name, sharing{isSharer: true}, opts)
}

// A sharing describes how a lock is shared. The zero value means a mutex.
type sharing struct {
	isSharer bool
	slots    int // 0 for a reader
}

func (s sharing) isReader() bool { return s.isSharer && s.slots == 0 }

// sharingRank orders the kinds of lock by how many holders they allow: 0 for a mutex, n for a semaphore, and more than any
// n for a reader.
func (s sharing) sharingRank() int {
	if s.isReader() {
		return MaxSlots + 1
	}

	return s.slots
}

// ownerSuffix returns the last characters of an owner in a lock's value, see internal/lock/lockproto/lua/lease.lua.
func (s sharing) ownerSuffix() string {
	if !s.isSharer {
		return ":"
	}

	return "~" + strconv.Itoa(s.slots) + ":"
}

// sharingOf parses an owner's suffix, with or without the trailing colon.
func sharingOf(owner string) sharing {
	_, digits, found := strings.Cut(strings.TrimSuffix(owner, ":"), "~")
	if !found {
		return sharing{}
	}

	n, err := strconv.ParseUint(digits, 10, 31)
	return sharing{isSharer: err == nil, slots: int(n)}
}

// warnOfOtherSlots logs that another caller has a different n for a semaphore, once a minute at most.
func (l *Lock) warnOfOtherSlots(theirs int) {
	if theirs == 0 || l.sharing.slots == 0 || theirs == l.sharing.slots {
		return
	}

	c := l.c
	now := c.clock.NowOrEarlier()
	if next := c.nextSlotsWarning.Load(); int64(now) >= next && c.nextSlotsWarning.CompareAndSwap(next, int64(now.Add(time.Minute))) {
		c.cfg.Logger.Warn("callers disagree on the number of slots; the largest number limits the holders", "name", l.name, "slots", l.sharing.slots, "other", theirs)
	}
}

// obtainShared is the obtainFunc of a semaphore and of a reader.
func obtainShared(ctx context.Context, l *Lock, mode acquireMode) (*Lease, error) {
	if !mode.waits {
		return l.try(ctx, mode)
	}

	c := l.c
	now := c.clock.Now()
	deadline := c.clock.DeadlineOf(ctx)
	c.mu.Lock()
	if c.closed {
		c.mu.Unlock()
		return nil, ErrClosed
	}

	q := c.sharerQueueOf(l)
	if n := q.calls.Len(); n >= c.cfg.MaxQueue {
		defer c.mu.Unlock()

		return nil, queueFullError(l.name, q.lastObservation(now).held, n)
	}

	a := new(call)
	*a = l.newCall(ctx, mode)
	a.joined = now
	q.entries[a] = q.calls.PushBack(a)
	if len(q.positions) < q.maxPositions {
		a.sendFirstRequest(ctx, &q.addPosition(a, now).waitQueue, now, deadline)
	}

	return a.awaitAndUnlock(ctx, q)
}

// A sharerQueue is a FIFO queue of the local calls waiting for one semaphore or shared lock. It maintains a queue position
// in Redis for each of its first calls. Positions aren't tied to calls: when a call leaves, later ones move up, and a grant
// to any position goes to the first call. The client's mutex guards it.
type sharerQueue struct {
	c            *Client
	key          sharerQueueKey
	calls        list.List // of *call
	entries      map[*call]*list.Element
	positions    []*sharerPosition // the first is for the first call, and so on
	maxPositions int
	former       observation // the last holder seen by a removed position, for error messages
}

// maxPositions limits a process's queue positions per lock, because each one polls Redis.
const maxPositions = 64

type sharerQueueKey struct {
	key   string
	slots int
}

// A sharerPosition is a waitQueue with a single waiter, which represents the call that is currently assigned to it.
type sharerPosition struct {
	queue     *sharerQueue
	call      *call
	waitQueue waitQueue
	waiter    *core.Waiter

	hasOwner bool // nextOwner has returned waitQueue.id, so its next call needs a new one
}

// sharerQueueOf returns a lock's queue, creating it if necessary. c.mu must be held.
func (c *Client) sharerQueueOf(l *Lock) *sharerQueue {
	key := sharerQueueKey{l.key(), l.sharing.slots}
	if q := c.sharerQueues[key]; q != nil {
		return q
	}

	// If all holders release simultaneously, new positions can't be requested fast enough, and a later call from
	// another process would jump ahead. Spare positions prevent that, unless the queue limit is too low for them.
	holders := l.sharing.sharingRank()
	spares := min(holders, c.cfg.MaxQueue/100)
	q := &sharerQueue{c: c, key: key, entries: make(map[*call]*list.Element), maxPositions: min(holders+spares, maxPositions)}
	c.sharerQueues[key] = q
	return q
}

// addPosition creates a queue position for a call. The caller must send its first request.
func (q *sharerQueue) addPosition(a *call, now core.Instant) *sharerPosition {
	p := &sharerPosition{queue: q, call: a}
	p.waiter = &core.Waiter{Call: p, Options: a.lock.options}
	p.waitQueue.open(a.lock, a.lock.newOwner(), p.nextOwner)
	p.waitQueue.core.Join(now, p.waiter)
	q.positions = append(q.positions, p)
	return p
}

func (q *sharerQueue) leave(a *call, now core.Instant) {
	q.calls.Remove(q.entries[a])
	delete(q.entries, a)
	q.assignPositions(now)
}

// assignPositions gives the first calls a position each, and gives up the positions that no call needs.
func (q *sharerQueue) assignPositions(now core.Instant) {
	q.sortPositions()
	used := 0
	for e := q.calls.Front(); e != nil && used < q.maxPositions; e = e.Next() {
		a := e.Value.(*call)
		if used < len(q.positions) {
			q.positions[used].assign(a, now)
		} else {
			q.addLatePosition(a, now)
		}

		used++
	}

	unused := q.positions[used:]
	q.positions = slices.Clip(q.positions[:used])
	for _, p := range unused {
		if p.waitQueue.last.err == nil {
			q.former = q.former.newer(p.waitQueue.last)
		}

		action, _ := p.waitQueue.core.Leave(p.waiter)
		p.waitQueue.apply(now, action)
	}

	if used == 0 {
		delete(q.c.sharerQueues, q.key)
	}
}

// sortPositions puts the positions in the order of the queue in Redis, because concurrent first requests can arrive there
// in any order. It stops at the first position whose order isn't known yet.
func (q *sharerQueue) sortPositions() {
	known := q.positions
	if i := slices.IndexFunc(known, func(p *sharerPosition) bool { return p.since() == 0 }); i >= 0 {
		known = known[:i]
	}

	slices.SortStableFunc(known, func(a, b *sharerPosition) int { return cmp.Compare(a.since(), b.since()) })
}

// addLatePosition creates a queue position for a call that has been waiting locally. The position is backdated to the
// start of that wait, but stays behind this queue's earlier positions.
func (q *sharerQueue) addLatePosition(a *call, now core.Instant) {
	since := q.c.transport.ServerTime(a.joined)
	if since != 0 {
		for _, earlier := range q.positions {
			since = max(since, earlier.since()+1) // a microsecond later keeps the order
		}
	}

	p := q.addPosition(a, now)
	p.waitQueue.core.Backdate(since)
	p.waitQueue.apply(now, core.Action{Ask: true})
}

// nextCall returns the call that gets the lock which a position was granted: the first waiting call with the same TTL and
// label. It skips other calls whose first request is in flight, because they may get a grant of their own. Behind the
// position's own call, it considers only the next waiting one, which a later one must not overtake. If no call fits, it
// returns the position's own call, which has given up and releases the lock.
func (q *sharerQueue) nextCall(p *sharerPosition) *call {
	isBehind := false
	visited := 0
	for e := q.calls.Front(); e != nil && visited < maxPositions; e = e.Next() {
		visited++
		a := e.Value.(*call)
		// A call's ready channel is nil until it starts waiting, after its first request.
		isWaiting := !a.hasGivenUp() && (a.ready != nil || a == p.call)
		if isWaiting && a.lock.options == p.waiter.Options {
			return a
		}

		if isWaiting && isBehind {
			break
		}

		if a == p.call {
			isBehind = true
		}
	}

	return p.call
}

func (q *sharerQueue) removePosition(p *sharerPosition) {
	q.positions = slices.DeleteFunc(q.positions, func(other *sharerPosition) bool { return other == p })
}

func (q *sharerQueue) lastObservation(now core.Instant) observation {
	var last observation
	for _, p := range q.positions {
		last = last.newer(p.waitQueue.lastObservation(now))
	}

	return last.newer(q.former)
}

// assign assigns the position to a call. If the call's TTL or label differs, the queue sends a new request.
func (p *sharerPosition) assign(a *call, now core.Instant) {
	p.call = a
	if a.lock.options == p.waiter.Options {
		return
	}

	former := p.waiter
	p.waiter = &core.Waiter{Call: p, Options: a.lock.options}
	p.waitQueue.core.Join(now, p.waiter) // before the former one leaves, because an empty queue would give up its position
	action, _ := p.waitQueue.core.Leave(former)
	p.waitQueue.apply(now, action)
}

// nextOwner returns an owner for the position. Notifications are routed to a sharer's queue by owner.
func (p *sharerPosition) nextOwner() string {
	if p.hasOwner {
		wq := &p.waitQueue
		waitQueues := p.queue.c.waitQueues
		delete(waitQueues, wq.id)
		wq.id = wq.lock.newOwner()
		waitQueues[wq.id] = wq
	}

	p.hasOwner = true
	return p.waitQueue.id
}

func (p *sharerPosition) since() int64 { return p.waitQueue.core.Since() }

func (p *sharerPosition) waitingCall() *call { return p.call }

// noteQueued reorders the positions as early as possible, because a grant keeps the label that it was issued with.
func (p *sharerPosition) noteQueued(now core.Instant) { p.queue.assignPositions(now) }

func (p *sharerPosition) accept(h *hold, now core.Instant, wasContended bool) {
	q := p.queue
	a := q.nextCall(p)
	a.accept(h, now, wasContended || q.former.held != nil)
	if q.calls.Len() > 1 { // the other calls can name this one as the holder
		q.former = observation{held: a.lease.heldErrorLocked(now), at: now}
	}

	q.removePosition(p)
	q.leave(a, now)
}

// reject ends the call that the position is for. When the client closes, it ends all calls.
func (p *sharerPosition) reject(err error) {
	q := p.queue
	q.removePosition(p)
	if !q.c.closed {
		p.call.reject(err)
		q.leave(p.call, q.c.clock.Now())
		return
	}

	for q.calls.Len() > 0 {
		q.calls.Remove(q.calls.Front()).(*call).reject(err)
	}
}

// admitSharersLocked admits the sharers at the head of a wait queue. That is a side effect of any sharer's release, so
// it sends a release for a nonexistent owner.
func (c *Client) admitSharersLocked(ctx context.Context, key string) {
	owner := script.ValueMark + c.id + ".0~0:" // "~0:" makes it a reader, see ownerSuffix
	c.undoLocked(ctx, c.lockOfKey(key, sharingOf(owner)), owner, core.Unanswered{}, 0)
}
