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

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// This file is for tools and operators. It reads who holds locks and who waits for them, and breaks a lock. A sharer is a
// reader or a holder of a semaphore, and a group is all sharers that hold one lock together.

// A State is the state of one lock on the server.
type State struct {
	Name   string
	Held   bool
	Holder Holder        // zero when it is not held
	Left   time.Duration // until it is free unless renewed; negative: it has no TTL
}

// A Holder describes the holder of a lock, as stored in the lock's value.
type Holder struct {
	Owner   string    // the hold's own random token; "" for a foreign holder
	Fence   Fence     // 0 for a foreign holder
	Since   time.Time // server time of the grant; zero for a foreign holder
	Label   string    // its name for people, from Config.Label or WithLabel
	Foreign bool      // the value is not ours: a plain SET, or another library

	Reader bool // it holds a Shared lock
	Slots  int  // the n with which it holds a Semaphore; 0 for other kinds
	Slot   int  // see Lease.Slot

	// Group is the number of holders if a Semaphore or a Shared lock has had several at a time since it was free.
	// Then this Holder stands for all of them, and Queue.Holds has each one. It may count dead holders. Above
	// 900 holders, the number can be too small, except in a HeldError.
	Group int
}

// String returns the holder in words.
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

// A Queue has the holder of a lock and the processes that wait for it, at one instant.
type Queue struct {
	State
	At      time.Time // that instant by the server's clock, as all times here
	Length  int       // how many waiters the lock has
	Waiters []Waiter  // the first of them, in the order in which they are served
	Holds   []Hold    // each holder of a Semaphore or a Shared lock, up to 1000; nil for a Mutex
}

// A Waiter is a process that waits for a lock. It has one place for a Mutex, however many of its
// goroutines wait. For a Semaphore or a Shared lock it can have several places, and each is a Waiter.
type Waiter struct {
	Owner string        // of the hold that it will have
	Label string        // its name for people; "" when its place is gone
	Since time.Time     // since when it waits
	Left  time.Duration // until its place expires unless it asks again; 0: it has expired, and the waiter is passed over
}

// A Hold is one holder of a Semaphore or a Shared lock.
type Hold struct {
	Holder Holder
	Left   time.Duration // until the hold ends unless it is renewed
}

// Inspect asks the server for the holder of a lock, in one round trip. The answer may be out of date
// when it arrives: don't base a decision on it.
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

// List yields the locks whose name matches a glob pattern of Redis ("*" is all), in no order. Locks of
// foreign clients are included. List needs a Conn that is a Scanner, does not block the server, and may
// miss a lock that is taken or released meanwhile. The first error ends it.
func (c *Client) List(ctx context.Context, match string) iter.Seq2[State, error] {
	read := func(page []string) ([]State, error) { return c.states(ctx, page) }
	return listHeld(ctx, c, match, read, func(s *State) bool { return s.Held })
}

// Queue asks the server for the holder of a lock and the processes that wait for it, in one round trip.
// It returns the first waiters, up to most, which may be 0 to 1000; Length counts all. A lock with several holders
// takes a second round trip. As with Inspect, don't base a decision on it.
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

// Queues is like List, and adds the number of processes that wait for each lock; Waiters is nil. A
// match without wildcards is a name, which needs no scan.
func (c *Client) Queues(ctx context.Context, match string) iter.Seq2[Queue, error] {
	if !strings.ContainsAny(match, `*?[\`) {
		return func(yield func(Queue, error) bool) {
			if q, err := c.Queue(ctx, match, 0); err != nil || q.Held {
				yield(q, err)
			}
		}
	}
	read := func(page []string) ([]Queue, error) { return c.queues(ctx, page, 0) }
	return listHeld(ctx, c, match, read, func(q *Queue) bool { return q.Held })
}

// QueuesOf is Queue for several locks, 100 in a request; Waiters is nil. Those that are free are there, too.
// On a cluster the order may be another one.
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

// Break takes a lock away from its holder, if the hold still has this fence: an operator
// breaks the hold that Inspect has shown, never a later one. The holder's context ends at
// its next renewal, at a third of its TTL. Until then two processes may believe that they
// hold the lock, and only a fence that the store checks keeps the old one from writing.
//
// If a Semaphore or a Shared lock has several holders, the fence of one of Queue.Holds ends only that hold, and
// the fence of their group ends all.
//
// The error matches ErrNotHeld if the lock is free, and ErrHeld if its fence is another
// one or its holder is foreign.
func (c *Client) Break(ctx context.Context, name string, fence Fence) error {
	keys, err := keysOf(c.cfg.Prefix, name)
	switch {
	case err != nil:
		return err
	case !fence.Valid():
		return invalidf("fence 0 is no fence: name the one that Inspect shows")
	case c.isClosed():
		return ErrClosed
	}
	if err := checkContext(ctx); err != nil {
		return unavailable("break", name, err)
	}
	raw, err := c.send(ctx, c.requestDeadline(ctx), lockproto.Break{Keys: &keys, Fence: uint64(fence)}.Encode(c.scripts))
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
	return &HeldError{Name: name, Holder: holder, Left: reply.Found.Left, Err: errors.New("this is not the hold to break")}
}

// breakHold ends the hold with this fence in a lock's group. It reports whether there was one.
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

// states reads the locks with these keys in one request.
func (c *Client) states(ctx context.Context, keys []string) ([]State, error) {
	if c.isClosed() {
		return nil, ErrClosed
	}
	if err := checkContext(ctx); err != nil {
		return nil, err
	}
	raw, err := c.send(ctx, c.requestDeadline(ctx), lockproto.State{LockKeys: keys}.Encode())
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
	s := State{Name: strings.TrimPrefix(key, c.cfg.Prefix), Held: found.IsHeld, Left: found.Left}
	if found.IsHeld {
		s.Holder = parseHolder(found.Value)
	}
	return s
}

// maxWaiters is how many places one request may read. That takes the server some milliseconds, in
// which it answers no other client.
const maxWaiters = 1000

// queues reads the locks with these keys, and the first waiters of each, in one request.
func (c *Client) queues(ctx context.Context, locks []string, most int) ([]Queue, error) {
	if c.isClosed() {
		return nil, ErrClosed
	}
	if err := checkContext(ctx); err != nil {
		return nil, err
	}
	raw, err := c.send(ctx, c.requestDeadline(ctx), lockproto.Line{LockKeys: locks, MaxWaiters: most}.Encode())
	if err != nil {
		return nil, err
	}
	lines, err := lockproto.ReadLine(raw, len(locks))
	if err != nil {
		return nil, err
	}
	queues := make([]Queue, len(locks))
	for i, found := range lines {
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

// maxHolds is how many holders of one lock a Queue has.
const maxHolds = 1000

// readHolds returns the members of a lock's group, by slot and then by fence.
func (c *Client) readHolds(ctx context.Context, key string, most int) ([]Hold, error) {
	raw, err := c.send(ctx, c.requestDeadline(ctx), lockproto.Holders{LockKey: key, MaxMembers: most}.Encode())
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

// quoteIfUnsafe returns a label as it may be printed. Any client, in any language, can have written it.
func quoteIfUnsafe(label string) string {
	if strings.ContainsFunc(label, controlsTerminal) {
		return strconv.Quote(label)
	}
	return label
}

// controlsTerminal reports whether a terminal obeys a character instead of showing it: control characters, and
// marks that change the direction of a text.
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
		h.Group, h.Label = max(1, strings.Count(slots, "1")), groupLabel
	}
	return h
}

// groupLabel begins the label of a lock with several holders, see internal/lockproto/lua/hold.lua.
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

// pages yields the keys of the matching locks, some at a time and each once. The first error ends it. A
// page is valid until the next one.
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
		r.older, r.latest = r.latest, make(map[uint64]struct{}, maxRecent)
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

// readGroups sends one request for each group of keys, side by side.
func readGroups[T any](groups [][]string, read func(keys []string) ([]T, error)) ([]T, error) {
	var requests sync.WaitGroup
	lists, errs := make([][]T, len(groups)), make([]error, len(groups))
	for i, keys := range groups {
		requests.Go(func() { lists[i], errs[i] = read(keys) })
	}
	requests.Wait()
	return slices.Concat(lists...), cmp.Or(errs...)
}
