package lockkeeper

import (
	"cmp"
	"context"
	"errors"
	"fmt"
	"hash/maphash"
	"iter"
	"maps"
	"slices"
	"strconv"
	"strings"
	"sync"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// This file implements the operator API for inspecting and breaking locks. A group is the set of sharers (see
// internal/lock/core/doc.go) that hold one lock.

// A State is a snapshot of a lock in Redis.
type State struct {
	Name   string
	Held   bool
	Holder Holder        // zero if the lock is free
	Left   time.Duration // remaining TTL; negative if the lock has no TTL

	// LostFence is the fencing token of a lease that Redis has lost, or 0. Its holder may still be working, so the lock
	// stays closed until that holder releases it, or for Left. Held is false in the meantime. Pass the token to
	// [Client.Break] to reopen the lock sooner.
	LostFence Fence
}

// A Holder describes the holder of a lock, as stored in the lock's value.
//
// Owner and Fence don't change while a process hands the lock off between its own calls. Label may come
// from another call in that process, usually one that has stopped waiting.
type Holder struct {
	Owner   string    // random owner token; "" for a foreign holder
	Fence   Fence     // 0 for a foreign holder
	Since   time.Time // acquisition time, by the Redis clock; zero for a foreign holder
	Label   string    // human-readable name, from Config.Label or WithLabel
	Foreign bool      // the lock was created by a plain SET or another library

	Reader bool // holds a shared lock
	Slots  int  // the n that the holder passed to Semaphore; 0 for other kinds
	Slot   int  // see Lease.Slot

	// Group is the number of holders of a semaphore or shared lock that has had concurrent holders since it was last
	// free. This Holder then represents the group, and Queue.Holds lists its members. The count may include crashed
	// holders. Above 900 holders it may be too low, except in a HeldError.
	Group int
}

// String returns a human-readable description of the holder.
func (h Holder) String() string {
	switch {
	case h.Foreign:
		return "a holder that is not Lockkeeper"
	case h.Owner == "":
		return "nobody"
	case h.Group == 1:
		return "1 holder"
	case h.Group > 1:
		return fmt.Sprintf("%d holders", h.Group)
	}

	return quoteIfUnsafe(h.Label) + " (fence " + h.Fence.String() + ")"
}

// A Queue is a snapshot of a lock's holder and wait queue.
type Queue struct {
	State
	At      time.Time // time of the snapshot; all times use the server's clock
	Length  int       // total number of waiters
	Waiters []Waiter  // the front of the queue, in serving order
	Holds   []Hold    // each holder of a Semaphore or a Shared lock, up to 1000; nil for a Mutex
}

// A Waiter is one position in a lock's wait queue. For a mutex, a process has one position however many of its
// goroutines are waiting. For a semaphore or shared lock, it can have several.
type Waiter struct {
	Owner string        // owner token that the waiter will hold the lock with
	Label string        // human-readable name; "" if the position is gone
	Since time.Time     // when the wait began
	Left  time.Duration // time until the position expires unless refreshed; if 0, it has expired and is skipped
}

// A Hold is one holder of a Semaphore or a Shared lock.
type Hold struct {
	Holder Holder
	Left   time.Duration // the holder's remaining TTL
}

// Inspect returns the state of a lock, in one round trip. The result may already be stale, so don't base decisions on
// it.
func (c *Client) Inspect(ctx context.Context, name string) (State, error) {
	keys, err := keysOf(c.cfg.Prefix, name)
	if err != nil {
		return State{}, err
	}

	states, err := c.states(ctx, []string{keys.Lock()})
	if err != nil {
		return State{}, unavailable("inspect", name, err)
	}

	return states[0], nil
}

// List yields the locks whose names match a Redis glob pattern ("*" for all), in no particular order and including
// foreign locks. It does not block Redis, and may miss locks acquired or released during the scan. Iteration stops at
// the first error. The Conn must implement [Scanner].
func (c *Client) List(ctx context.Context, match string) iter.Seq2[State, error] {
	read := func(page []string) ([]State, error) { return c.states(ctx, page) }
	return listHeld(ctx, c, match, read, func(s *State) bool { return s.Held })
}

// Queue returns a lock's holder and the front of its wait queue. The argument most, from 0 to 1000, limits Waiters
// but not Length. Queue takes one round trip, or two if the lock has several holders. The result may already be
// stale, so don't base decisions on it.
func (c *Client) Queue(ctx context.Context, name string, most int) (Queue, error) {
	keys, err := keysOf(c.cfg.Prefix, name)
	switch {
	case err != nil:
		return Queue{}, err
	case most < 0 || most > maxWaiters:
		return Queue{}, invalidf("%d waiters: from 0 to %d can be read", most, maxWaiters)
	}

	queues, err := c.queues(ctx, []string{keys.Lock()}, most)
	if err != nil {
		return Queue{}, unavailable("inspect", name, err)
	}

	return queues[0], nil
}

// Queues is like [Client.List], but also reports the length of each wait queue. Waiters is nil. A pattern without
// wildcards is looked up directly, without a scan.
func (c *Client) Queues(ctx context.Context, match string) iter.Seq2[Queue, error] {
	return c.listQueues(ctx, match, func(q *Queue) bool { return q.Held })
}

// QueuesWithLost is like [Client.Queues], but also yields the locks that are closed because Redis lost them. See
// State.LostFence.
func (c *Client) QueuesWithLost(ctx context.Context, match string) iter.Seq2[Queue, error] {
	return c.listQueues(ctx, match, func(q *Queue) bool { return q.Held || q.LostFence.Valid() })
}

func (c *Client) listQueues(ctx context.Context, match string, isListed func(*Queue) bool) iter.Seq2[Queue, error] {
	if !strings.ContainsAny(match, `*?[\`) {
		return func(yield func(Queue, error) bool) {
			q, err := c.Queue(ctx, match, 0)
			if err != nil || isListed(&q) {
				yield(q, err)
			}
		}
	}

	read := func(page []string) ([]Queue, error) { return c.queues(ctx, page, 0) }
	return listHeld(ctx, c, match, read, isListed)
}

// QueuesOf is like [Client.Queue] for several locks, fetched 100 per request. Free locks are included, and Waiters is
// nil. On Redis Cluster, the results may not be in the order of names.
func (c *Client) QueuesOf(ctx context.Context, names ...string) ([]Queue, error) {
	locks := make([]string, len(names))
	for i, name := range names {
		keys, err := keysOf(c.cfg.Prefix, name)
		if err != nil {
			return nil, err
		}

		locks[i] = keys.Lock()
	}

	var all []Queue
	for page := range slices.Chunk(locks, 100) {
		read := func(page []string) ([]Queue, error) { return c.queues(ctx, page, 0) }
		list, err := readPage(ctx, c, page, read, func(q *Queue) bool { return q.Held })
		if err != nil {
			return nil, unavailable("inspect", page[0], err)
		}

		all = append(all, list...)
	}

	return all, nil
}

// Break forcibly releases a lock if its fencing token is still fence. Pass the token from [Client.Inspect], so that a
// later holder is never affected.
//
// The holder's context is not canceled until its next renewal, which is due every TTL/3. Until then, two processes
// may believe that they hold the lock, and only a data store that checks fencing tokens stops the former holder from
// writing.
//
// For a semaphore or shared lock with several holders, a token from Queue.Holds removes only that holder, and the
// group's token removes them all.
//
// The error matches [ErrNotHeld] if the lock is free, and [ErrHeld] if the token differs or the lock is foreign.
func (c *Client) Break(ctx context.Context, name string, fence Fence) error {
	keys, err := keysOf(c.cfg.Prefix, name)
	switch {
	case err != nil:
		return err
	case !fence.Valid():
		return invalidf("0 is not a valid fencing token: pass the one that Inspect returns")
	}

	raw, err := c.sendIfOpen(ctx, lockproto.Break{Keys: &keys, Fence: uint64(fence)}.Encode(c.scripts))
	if err != nil {
		return unavailable("break", name, err)
	}

	reply, err := lockproto.ReadBreak(raw)
	switch {
	case err != nil:
		return unavailable("break", name, err)
	case reply.IsBroken:
		return nil
	case !reply.Found.IsHeld:
		return fmt.Errorf("%w: %q is free", ErrNotHeld, name)
	}

	holder := parseHolder(reply.Found.Value)
	if holder.Group > 0 {
		isBroken, err := c.breakHold(ctx, keys.Lock(), fence)
		if err != nil {
			return unavailable("break", name, err)
		}

		if isBroken {
			return nil
		}
	}

	held := newHeldError(name, holder, reply.Found.Left)
	held.Err = errors.New("this is not the hold to break")
	return held
}

// breakHold ends the hold with this fencing token in a lock's group. It reports whether there was one.
func (c *Client) breakHold(ctx context.Context, key string, fence Fence) (bool, error) {
	holds, err := c.readHolds(ctx, key, MaxSlots)
	i := slices.IndexFunc(holds, func(h Hold) bool { return h.Holder.Fence == fence })
	if i < 0 {
		return false, err
	}

	keys := lockproto.KeysOf(key).ForSharer()
	request := lockproto.Release{Keys: &keys, Owner: script.ValueMark + holds[i].Holder.Owner + ":", OnlyFence: uint64(fence)}
	raw, err := c.send(ctx, c.requestDeadline(ctx), request.Encode(c.scripts))
	if err != nil {
		return false, err
	}

	reply, _ := lockproto.ReadRelease(raw) // after any other reply, Break reports the group as the holder
	return reply.IsReleased, nil
}

// sendIfOpen sends the first request of an operator's call, unless the client is closed or ctx is done.
func (c *Client) sendIfOpen(ctx context.Context, r lockproto.Request) (any, error) {
	if c.isClosed() {
		return nil, ErrClosed
	}

	if err := checkContext(ctx); err != nil {
		return nil, err
	}

	return c.send(ctx, c.requestDeadline(ctx), r)
}

// states reads the locks with these keys in one request.
func (c *Client) states(ctx context.Context, keys []string) ([]State, error) {
	raw, err := c.sendIfOpen(ctx, lockproto.State{LockKeys: keys}.Encode())
	if err != nil {
		return nil, err
	}

	reply, err := lockproto.ReadState(raw, len(keys))
	if err != nil {
		return nil, err
	}

	states := make([]State, len(keys))
	for i, key := range keys {
		states[i] = c.stateOf(key, reply.Lock(i))
	}

	return states, nil
}

func (c *Client) stateOf(key string, found lockproto.LockState) State {
	s := State{Name: strings.TrimPrefix(key, c.cfg.Prefix), Left: found.Left}
	if !found.IsHeld {
		return s
	}

	holder := parseHolder(found.Value)
	if lockproto.IsPlaceholder(holder.Owner) {
		s.LostFence = holder.Fence
		return s
	}

	s.Held = true
	s.Holder = holder
	return s
}

// maxWaiters limits the queue positions read per request. Reading that many blocks Redis for a few milliseconds.
const maxWaiters = 1000

// queues reads the locks with these keys, and the first waiters of each, in one request.
func (c *Client) queues(ctx context.Context, locks []string, most int) ([]Queue, error) {
	raw, err := c.sendIfOpen(ctx, lockproto.InspectQueue{LockKeys: locks, MaxWaiters: most}.Encode())
	if err != nil {
		return nil, err
	}

	states, err := lockproto.ReadInspectQueue(raw, len(locks))
	if err != nil {
		return nil, err
	}

	queues := make([]Queue, len(locks))
	for i, found := range states {
		q := Queue{State: c.stateOf(locks[i], found.Lock), At: found.At, Length: found.Length}
		q.Waiters = slices.Grow(q.Waiters, len(found.Waiters))
		for _, w := range found.Waiters {
			q.Waiters = append(q.Waiters, Waiter(w))
		}

		if err := c.addHolds(ctx, &q); err != nil {
			return nil, err
		}

		queues[i] = q
	}

	return queues, nil
}

// addHolds fills in Queue.Holds. A group needs a request of its own.
func (c *Client) addHolds(ctx context.Context, q *Queue) (err error) {
	switch {
	case q.Holder.Group > 0:
		q.Holds, err = c.readHolds(ctx, c.cfg.Prefix+q.Name, maxHolds)
	case q.Holder.isSharer():
		q.Holds = []Hold{{q.Holder, q.Left}}
	}

	return err
}

// maxHolds limits the length of Queue.Holds.
const maxHolds = 1000

// readHolds returns the members of a lock's group, by slot and then by fencing token.
func (c *Client) readHolds(ctx context.Context, key string, most int) ([]Hold, error) {
	raw, err := c.send(ctx, c.requestDeadline(ctx), lockproto.Holders{LockKey: key, MaxHolders: most}.Encode())
	if err != nil {
		return nil, err
	}

	members, err := lockproto.ReadHolders(raw)
	if err != nil {
		return nil, err
	}

	var holds []Hold
	for _, member := range members {
		h := Hold{parseHolder(member.Value), member.Left}
		h.Holder.Slot = member.Slot
		if h.Left >= 0 && !h.Holder.Foreign {
			holds = append(holds, h)
		}
	}

	slices.SortFunc(holds, func(a, b Hold) int {
		return cmp.Or(a.Holder.Slot-b.Holder.Slot, cmp.Compare(a.Holder.Fence, b.Holder.Fence))
	})
	return holds, nil
}

func (h Holder) isSharer() bool { return h.Reader || h.Slots > 0 }

// isRunningMutex reports whether a Lockkeeper process may be working under the lock, as its only holder.
func (h Holder) isRunningMutex() bool {
	return !h.Foreign && !h.isSharer() && !strings.HasPrefix(h.Owner, ticketClient+".") && !lockproto.HasExited(h.Owner)
}

// quoteIfUnsafe makes a label safe to print. Labels are untrusted, because any Redis client can write them.
func quoteIfUnsafe(label string) string {
	if strings.ContainsFunc(label, controlsTerminal) {
		return strconv.Quote(label)
	}

	return label
}

// controlsTerminal reports whether r is a control character or a bidirectional control.
func controlsTerminal(r rune) bool {
	return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r)
}

// parseHolder reads a lock's value.
func parseHolder(value string) Holder {
	v, ours := script.ParseValue(value)
	if !ours {
		return Holder{Foreign: true}
	}

	s := sharingOf(v.Owner)
	h := Holder{Owner: v.Owner, Fence: Fence(v.Fence), Since: time.UnixMicro(v.Since), Label: v.Label, Reader: s.isReader(), Slots: s.slots}
	// The owner of a group begins with "*". Its label has a digit for each slot, which is 1 if the slot is taken.
	if rest, ok := strings.CutPrefix(v.Label, groupLabel+" "); ok && s.isSharer && strings.HasPrefix(v.Owner, "*") {
		slots, _, _ := strings.Cut(rest, " ")
		h.Group = max(1, strings.Count(slots, "1"))
		h.Label = groupLabel
	}

	return h
}

// groupLabel begins the label of a lock with several holders, see internal/lock/lockproto/lua/lease.lua.
const groupLabel = "several holders"

// listHeld yields the locks that match and are held, as read returns them.
func listHeld[T any](ctx context.Context, c *Client, match string, read func(page []string) ([]T, error), held func(*T) bool) iter.Seq2[T, error] {
	return func(yield func(T, error) bool) {
		var none T
		for page, err := range c.pages(ctx, match) {
			if err != nil {
				yield(none, err)
				return
			}

			list, err := readPage(ctx, c, page, read, held)
			if err != nil {
				yield(none, unavailable("list", page[0], err))
				return
			}

			for i := range list {
				if held(&list[i]) && !yield(list[i], nil) {
					return
				}
			}
		}
	}
}

// pages yields the deduplicated keys of matching locks in pages, and stops at the first error. Each page is valid only
// until the next iteration.
func (c *Client) pages(ctx context.Context, match string) iter.Seq2[[]string, error] {
	return func(yield func([]string, error) bool) {
		if c.isClosed() {
			yield(nil, ErrClosed)
			return
		}

		if err := checkContext(ctx); err != nil {
			yield(nil, unavailable("list", match, err))
			return
		}

		scanner, ok := c.conn.(Scanner)
		if !ok {
			yield(nil, invalidf("this Conn is not a Scanner, so it can't list"))
			return
		}

		seen := recentKeys{seed: maphash.MakeSeed(), latest: make(map[uint64]struct{})}
		var page []string
		for key, err := range script.Scan(ctx, scanner, script.EscapeGlob(c.cfg.Prefix)+match) {
			if err != nil {
				yield(nil, unavailable("list", match, err))
				return
			}

			if core.IsDerived(key) || lockproto.IsPauseKey(key) || !seen.add(key) {
				continue
			}

			if page = append(page, key); len(page) == 100 {
				if !yield(page, nil) {
					return
				}

				page = page[:0]
			}
		}

		if len(page) > 0 {
			yield(page, nil)
		}
	}
}

// recentKeys remembers the hashes of the latest keys, at least maxRecent of them. If a scan repeats a
// key, it does so soon.
type recentKeys struct {
	seed          maphash.Seed
	latest, older map[uint64]struct{}
}

const maxRecent = 1 << 17

// add reports whether a key is new.
func (r *recentKeys) add(key string) bool {
	hash := maphash.String(r.seed, key)
	_, isLatest := r.latest[hash]
	if _, isOlder := r.older[hash]; isLatest || isOlder {
		return false
	}

	if len(r.latest) == maxRecent {
		r.older = r.latest
		r.latest = make(map[uint64]struct{}, maxRecent)
	}

	r.latest[hash] = struct{}{}
	return true
}

// readPage reads the locks with these keys in one request. If that is not possible, it sends one for each slot, or
// one for each lock.
func readPage[T any](ctx context.Context, c *Client, keys []string, read func(keys []string) ([]T, error), held func(*T) bool) (list []T, err error) {
	if c.layout.NeedsOneSlot() {
		return readBySlot(keys, read)
	}

	list, err = read(keys)
	switch {
	case c.layout.MustSplit(keys, err):
		return readBySlot(keys, read)
	case mayHaveAskedWrongServer(list, held):
		spread, _ := c.layout.FindSpread(ctx) // after an error the spread is unknown, and one request for each lock is always right
		if spread != script.OnOneServer {
			return readOneByOne(keys, read)
		}
	case script.IsSlotMoving(err):
		return readOneByOne(keys, read)
	}

	return list, err
}

// mayHaveAskedWrongServer reports whether a lock after the first seems free. A client or proxy that spreads keys over
// several servers sends a script to the server of its first key, where the locks of the other servers look free.
func mayHaveAskedWrongServer[T any](list []T, held func(*T) bool) bool {
	return len(list) > 1 && slices.ContainsFunc(list[1:], func(lock T) bool { return !held(&lock) })
}

// readBySlot sends one request for each cluster slot.
func readBySlot[T any](keys []string, read func(keys []string) ([]T, error)) ([]T, error) {
	slots := make(map[uint16][]string)
	for _, key := range keys {
		slots[script.Slot(key)] = append(slots[script.Slot(key)], key)
	}

	list, err := readGroups(slices.Collect(maps.Values(slots)), read)
	if script.IsSlotMoving(err) { // the keys of that slot may be on two servers
		return readOneByOne(keys, read)
	}

	return list, err
}

// readOneByOne sends one request for each key.
func readOneByOne[T any](keys []string, read func(keys []string) ([]T, error)) ([]T, error) {
	return readGroups(slices.Collect(slices.Chunk(keys, 1)), read)
}

// readGroups sends one request per group of keys, concurrently.
func readGroups[T any](groups [][]string, read func(keys []string) ([]T, error)) ([]T, error) {
	var requests sync.WaitGroup
	lists := make([][]T, len(groups))
	errs := make([]error, len(groups))
	for i, keys := range groups {
		requests.Go(func() { lists[i], errs[i] = read(keys) })
	}

	requests.Wait()
	return slices.Concat(lists...), cmp.Or(errs...)
}
