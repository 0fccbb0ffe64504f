package lockkeeper

import (
	"container/list"
	"context"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// MaxSlots is the largest n of a Semaphore, and how many readers can hold a Shared lock at a time.
const MaxSlots = 10_000

// Semaphore describes a lock that at most n hold at a time, from 1 to MaxSlots. Each holder has a lease, a fence
// and a [Lease.Slot] of its own. Callers are served in the order in which they came, and the slot of a dead holder
// is free again after its TTL. The Mutex of the same name excludes all holders.
//
// Each caller's own n counts: it enters while fewer than n hold the lock. So n can change in a rolling update, and
// there are never more holders than the largest n. Config.Logger gets a warning while callers disagree.
//
// Several valid holders have several fences, so a store must not compare the fences of different slots. Name and
// options follow the rules of Mutex.
func (c *Client) Semaphore(name string, n int, opts ...Option) *Lock {
	l := c.Mutex(name, opts...)
	if n < 1 || n > MaxSlots {
		l.fail(invalidf("semaphore %q with %d slots: it can have 1 to %d", name, n, MaxSlots))
	}
	return l.asSharer(sharing{isSharer: true, slots: n})
}

// Shared describes the lock of a reader. The lock of a writer is the Mutex of the same name. Up to MaxSlots readers
// hold the lock together, and never beside a writer. All wait in one line, so neither readers nor writers starve: a
// reader that comes after a waiting writer waits for that writer.
//
// A reader can't become a writer without a release. Name and options follow the rules of Mutex.
func (c *Client) Shared(name string, opts ...Option) *Lock {
	return c.Mutex(name, opts...).asSharer(sharing{isSharer: true})
}

// Slot returns the number of a Semaphore's slot, from 0 to n-1. No other holder has the same slot at the same time,
// and the fences of a slot grow from hold to hold. A reader has a slot too; other kinds have the slot 0.
func (l *Lease) Slot() int {
	if l.hold == nil {
		return 0
	}
	return l.hold.core.Slot
}

// IsReader reports whether the lease is that of a Shared lock. Package sqlfence refuses its claims.
func (l *Lease) IsReader() bool { return l.lock.sharing.isReader() }

// A sharing says with whom an owner shares its lock. The zero value is that of a mutex.
type sharing struct {
	isSharer bool
	slots    int // 0 for a reader
}

func (s sharing) isReader() bool { return s.isSharer && s.slots == 0 }

// tolerance orders the kinds: the smaller it is, the more others an owner excludes. For a semaphore it is n, and
// for a mutex 0.
func (s sharing) tolerance() int {
	if s.isReader() {
		return MaxSlots + 1
	}
	return s.slots
}

// ownerEnd returns the last characters of an owner in a lock's value, see lua/hold.lua.
func (s sharing) ownerEnd() string {
	if !s.isSharer {
		return ":"
	}
	return "~" + strconv.Itoa(s.slots) + ":"
}

// sharingOf reads the end of an owner, with or without the colon.
func sharingOf(owner string) sharing {
	_, digits, found := strings.Cut(strings.TrimSuffix(owner, ":"), "~")
	if !found {
		return sharing{}
	}
	n, err := strconv.ParseUint(digits, 10, 31)
	return sharing{isSharer: err == nil, slots: int(n)}
}

// asSharer gives a new lock the scripts and keys of a sharer, unless s is that of a mutex.
func (l *Lock) asSharer(s sharing) *Lock {
	if s.isSharer {
		l.sharing, l.scripts = s, &l.c.sharerScripts
		l.addGroupKeys()
	}
	return l
}

func (l *Lock) addGroupKeys() { l.keys[4], l.keys[5] = core.GroupKeys(l.keys[2]) }

// holdKeys returns the keys in which lua/hold.lua finds a hold. A mutex names no key that may be missing, because
// a cluster would refuse the request while the slot moves.
func (l *Lock) holdKeys() [3]string {
	if !l.sharing.isSharer {
		return [3]string{l.keys[0], l.keys[0], l.keys[0]}
	}
	return [3]string{l.keys[0], l.keys[4], l.keys[5]}
}

// serveLineLocked lets the sharers at the head of a line in. The script unshare does that whenever it runs, so the
// client sends it for an owner that does not exist.
func (c *Client) serveLineLocked(key string) {
	owner := script.ValueMark + c.id + ".0~0:"
	c.undoLocked(c.lockOfKey(key, sharingOf(owner)), owner, core.Loose{}, 0)
}

// warnOfOtherSlots logs that another caller has a different n for a semaphore, once a minute at most.
func (l *Lock) warnOfOtherSlots(theirs int) {
	if theirs == 0 || l.sharing.slots == 0 || theirs == l.sharing.slots {
		return
	}
	c := l.c
	now := c.clock.about()
	if next := c.nextSlotsWarning.Load(); int64(now) >= next && c.nextSlotsWarning.CompareAndSwap(next, int64(now.Add(time.Minute))) {
		c.cfg.Logger.Warn("callers disagree on the number of slots; the largest number limits the holders", "name", l.name, "slots", l.sharing.slots, "other", theirs)
	}
}

// maxPlaces limits the places that one process has in the line of a shared lock. Each place costs the server polls.
const maxPlaces = 64

// A gate has the sharers of this process that wait for one key. Each of the first ones has a place in the line on
// the server, and the others wait here. The client's mutex guards it.
type gate struct {
	placed  int
	waiting list.List // of *gateWaiter
	since   int64     // of the last call that had waited here

	// The server's last answer to any of the calls.
	held *HeldError
	err  error
}

type gateKey struct {
	key   string
	slots int
}

type gateWaiter struct {
	came  core.Instant
	since chan int64 // gets the server time at which the wait began, when the call may take a place
}

// awaitShared is await for a sharer.
func (l *Lock) awaitShared(ctx context.Context, how manner) (*Lease, error) {
	c, key := l.c, gateKey{l.keys[0], l.sharing.slots}
	c.mu.Lock()
	g := c.gates[key]
	if g == nil {
		g = new(gate)
		c.gates[key] = g
	}
	how.gate = g
	switch n := g.placed + g.waiting.Len(); {
	case n >= c.cfg.MaxQueue:
		defer c.mu.Unlock()
		return nil, full(g.held, l.name, n)
	case g.placed < min(l.sharing.tolerance(), maxPlaces):
		g.placed++
		c.mu.Unlock()
	default:
		w := &gateWaiter{came: c.clock.now(), since: make(chan int64, 1)}
		entry := g.waiting.PushBack(w)
		c.mu.Unlock()
		l.noteWait(ctx)
		select {
		case how.since = <-w.since:
			how.hasWaited = true
		case <-ctx.Done():
			c.mu.Lock()
			defer c.mu.Unlock()
			if g.waiting.Remove(entry); len(w.since) > 0 {
				c.leaveGateLocked(key)
			}
			return nil, l.failure(ended(ctx), g.held, g.err)
		}
	}
	defer func() {
		c.mu.Lock()
		defer c.mu.Unlock()
		c.leaveGateLocked(key)
	}()
	return l.await(ctx, how)
}

// leaveGateLocked gives the place of a call to the next one. That one joins the line on the server as if it had
// waited there from the start, and behind the calls that were before it here.
func (c *Client) leaveGateLocked(key gateKey) {
	g := c.gates[key]
	if next := g.waiting.Front(); next != nil {
		w := g.waiting.Remove(next).(*gateWaiter)
		if since := c.serverTime(w.came); since != 0 {
			g.since = max(g.since+1, since)
		}
		w.since <- g.since
	} else if g.placed--; g.placed == 0 {
		delete(c.gates, key)
	}
}
