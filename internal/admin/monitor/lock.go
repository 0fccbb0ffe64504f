package monitor

import (
	"context"
	"iter"
	"slices"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Lock is a lock as printed by ls, show and watch. Its JSON encoding is public API.
type Lock struct {
	Name    string      `json:"name"`
	Holder  *LockHolder `json:"holder"`  // the oldest of several; null if the lock is free
	Waiting int         `json:"waiting"` // number of waiters

	// These fields are set only while the lock is closed because Redis lost it. Holder is null then.
	LostFence     string  `json:"lost_fence,omitempty"`     // the last holder's fencing token
	ClosedSeconds float64 `json:"closed_seconds,omitempty"` // until it reopens, unless that holder releases it sooner

	// These fields are set only for semaphores and shared locks.
	Holders     []LockHolder `json:"holders,omitempty"`      // by slot
	MoreHolders bool         `json:"more_holders,omitempty"` // Holders is full, so there may be more
	GroupFence  string       `json:"group_fence,omitempty"`  // the fencing token for "break --all"
}

type LockHolder struct {
	Label        string    `json:"label"` // host and process, or a custom label
	Fence        string    `json:"fence"` // a string, because some JSON parsers would round the number
	Owner        string    `json:"owner"`
	Since        time.Time `json:"since,omitzero"` // by the Redis clock, like the other times
	HeldSeconds  float64   `json:"held_seconds"`
	LeaseSeconds float64   `json:"lease_seconds"` // remaining TTL; negative if there is no TTL
	Foreign      bool      `json:"foreign"`       // held by another program; only lease_seconds is known, unless Library is set

	Library string `json:"library,omitempty"` // set for a foreign lock in a known format, along with Label and possibly Since

	Sharing
	Slot   *int `json:"slot,omitempty"`   // nil for an exclusive lock
	Ticket bool `json:"ticket,omitempty"` // the hold is a ticket that hasn't been adopted yet
}

func NewLock(q *lockkeeper.Queue) Lock {
	l := Lock{Name: text.JSONName(q.Name), Waiting: q.Length, MoreHolders: MayHaveMoreHolds(q)}
	if q.Held {
		l.Holder = newLockHolder(q, OldestHold(q))
	}

	if q.LostFence.Valid() {
		l.LostFence = q.LostFence.String()
		l.ClosedSeconds = text.Seconds(q.Left)
	}

	for _, hold := range q.Holds {
		l.Holders = append(l.Holders, *newLockHolder(q, hold))
	}

	if IsSharer(q.Holder) {
		l.GroupFence = q.Holder.Fence.String()
	}

	return l
}

func newLockHolder(q *lockkeeper.Queue, hold lockkeeper.Hold) *LockHolder {
	h := hold.Holder
	shown := &LockHolder{LeaseSeconds: text.Seconds(hold.Left), Foreign: h.Foreign, Sharing: Sharing{h.Reader, h.Slots}, Ticket: IsTicket(h)}
	shown.Label, shown.Library = text.JSONName(h.Label), foreign.Library(h)
	if !h.Foreign {
		shown.Fence, shown.Owner = h.Fence.String(), h.Owner
	}

	if !h.Since.IsZero() {
		shown.Since, shown.HeldSeconds = h.Since.UTC(), text.Seconds(HoldAge(q, hold))
	}

	if IsSharer(h) && h.Group == 0 {
		shown.Slot = new(h.Slot)
	}

	return shown
}

// Role describes the holder's slot or reader role. It returns "" for an exclusive lock.
func (h LockHolder) Role() string {
	if h.Slot == nil {
		return ""
	}

	return h.role(*h.Slot)
}

// IsOfJob reports whether the lock belongs to a flush job or scheduled job. Those have their own pages and commands.
func (l *Lock) IsOfJob() bool { return isOfJob(l.Name) }

func isOfJob(lock string) bool {
	return strings.HasPrefix(lock, core.FlushLockPrefix) || strings.HasPrefix(lock, core.ScheduleLockPrefix)
}

// A Queue is a lock and its waiters. Its JSON encoding is public API.
type Queue struct {
	Lock
	Waiters []LockWaiter `json:"waiters"` // in queue order
}

type LockWaiter struct {
	Label       string    `json:"label"`
	Owner       string    `json:"owner"` // the owner token that it will hold the lock with
	Since       time.Time `json:"since"`
	WaitSeconds float64   `json:"wait_seconds"`
	Silent      bool      `json:"silent"` // the waiter is unresponsive and will be skipped

	Sharing
}

func NewQueue(q *lockkeeper.Queue) Queue {
	shown := Queue{NewLock(q), []LockWaiter{}}
	for _, w := range q.Waiters {
		shown.Waiters = append(shown.Waiters, LockWaiter{text.JSONName(w.Label), w.Owner, w.Since.UTC(), text.Seconds(WaitsFor(q, w)), w.Left == 0, SharingOf(w)})
	}

	return shown
}

func WaitsFor(q *lockkeeper.Queue, w lockkeeper.Waiter) time.Duration {
	return max(0, q.At.Sub(w.Since))
}

// HeldLocks yields the held locks whose names match a pattern, skipping keys that only resemble locks. It identifies
// foreign holders.
func HeldLocks(ctx context.Context, locks *lockkeeper.Client, pattern string) iter.Seq2[lockkeeper.Queue, error] {
	return identifyLocks(ctx, locks, locks.Queues(ctx, pattern))
}

// identifyLocks yields those of the keys that are locks, with the names of their foreign holders.
func identifyLocks(ctx context.Context, locks *lockkeeper.Client, keys iter.Seq2[lockkeeper.Queue, error]) iter.Seq2[lockkeeper.Queue, error] {
	return func(yield func(lockkeeper.Queue, error) bool) {
		reader := foreign.NewReader(locks)
		var unnamed []*lockkeeper.Queue
		yieldNamed := func() bool {
			reader.NameHolders(ctx, unnamed...)
			page := unnamed
			unnamed = nil
			return !slices.ContainsFunc(page, func(q *lockkeeper.Queue) bool { return !yield(*q, nil) })
		}
		for q, err := range keys {
			wantsMore := true
			switch {
			case err != nil:
				yield(q, err)
				return
			case !q.Holder.Foreign:
				wantsMore = yield(q, nil)
			case isLock(locks.Prefix(), &q):
				lock := q // copy, so that only foreign locks escape to the heap
				unnamed = append(unnamed, &lock)
				wantsMore = len(unnamed) < foreign.PageKeys || yieldNamed()
			}

			if !wantsMore {
				return
			}
		}

		yieldNamed()
	}
}

// ReadQueue is like Client.Queue, but also identifies a foreign holder.
func ReadQueue(ctx context.Context, locks *lockkeeper.Client, name string, maxWaiters int) (lockkeeper.Queue, error) {
	q, err := locks.Queue(ctx, name, maxWaiters)
	foreign.NewReader(locks).NameHolders(ctx, &q)
	return q, err
}

// isLock reports whether a key is probably a lock. Without a prefix, any key could be a foreign lock, so a foreign key
// counts only if it has waiters.
func isLock(prefix string, q *lockkeeper.Queue) bool {
	switch {
	case !q.Holder.Foreign:
		return true
	case keyspace.Type(q.Name) != "":
		return false
	}

	return prefix != "" || q.Length > 0
}
