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

// A Lock is a lock as ls, show and watch print it; its JSON is part of the program's interface.
type Lock struct {
	Name    string      `json:"name"`
	Holder  *LockHolder `json:"holder"`  // the oldest of several; null if the lock is free
	Waiting int         `json:"waiting"` // processes that wait

	// Only a semaphore and a lock of readers have these fields.
	Holders     []LockHolder `json:"holders,omitempty"`      // by slot
	MoreHolders bool         `json:"more_holders,omitempty"` // Holders is full, so there may be more
	GroupFence  string       `json:"group_fence,omitempty"`  // with this fence, break --all ends all holds
}

type LockHolder struct {
	Label        string    `json:"label"` // host and process, unless the process has another name
	Fence        string    `json:"fence"` // a string, since some JSON readers would round the number
	Owner        string    `json:"owner"`
	Since        time.Time `json:"since,omitzero"` // by the clock of Redis, like the other times
	HeldSeconds  float64   `json:"held_seconds"`
	LeaseSeconds float64   `json:"lease_seconds"` // until the lock is free, unless the lease is renewed; negative if it never ends
	Foreign      bool      `json:"foreign"`       // another program has the key; then only lease_seconds is known, unless it has a Library

	Library string `json:"library,omitempty"` // of a foreign holder whose format is known; then Label is known, and perhaps Since

	Sharing
	Slot   *int `json:"slot,omitempty"`   // nil for a mutex
	Ticket bool `json:"ticket,omitempty"` // the hold was passed on, and no process has adopted it yet
}

func NewLock(q *lockkeeper.Queue) Lock {
	l := Lock{Name: text.JSONName(q.Name), Waiting: q.Length, MoreHolders: MayHaveMoreHolds(q)}
	if q.Held {
		l.Holder = newLockHolder(q, OldestHold(q))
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
		shown.Slot = new(int)
		*shown.Slot = h.Slot
	}

	return shown
}

// Role returns the holder's slot in words, or that it is a reader. It returns "" for a mutex.
func (h LockHolder) Role() string {
	if h.Slot == nil {
		return ""
	}

	return h.role(*h.Slot)
}

// IsOfJob reports whether the lock belongs to a flush or to a schedule's job, which have their own pages
// and commands.
func (l *Lock) IsOfJob() bool { return isOfJob(l.Name) }

func isOfJob(lock string) bool {
	return strings.HasPrefix(lock, core.FlushLockPrefix) || strings.HasPrefix(lock, core.ScheduleLockPrefix)
}

// A Queue is a lock with the processes that wait for it; its JSON is part of the program's
// interface.
type Queue struct {
	Lock
	Waiters []LockWaiter `json:"waiters"` // the next one first
}

type LockWaiter struct {
	Label       string    `json:"label"`
	Owner       string    `json:"owner"` // of its next hold
	Since       time.Time `json:"since"`
	WaitSeconds float64   `json:"wait_seconds"`
	Silent      bool      `json:"silent"` // the waiter has been silent for too long, and will not get the lock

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

// HeldLocks returns the held locks whose names match a pattern, without other keys that look like locks.
// It names the holders of other libraries.
func HeldLocks(ctx context.Context, locks *lockkeeper.Client, pattern string) iter.Seq2[lockkeeper.Queue, error] {
	return func(yield func(lockkeeper.Queue, error) bool) {
		reader := foreign.NewReader(locks)
		var unnamed []*lockkeeper.Queue
		yieldNamed := func() bool {
			reader.NameHolders(ctx, unnamed...)
			page := unnamed
			unnamed = nil
			return !slices.ContainsFunc(page, func(q *lockkeeper.Queue) bool { return !yield(*q, nil) })
		}
		for q, err := range locks.Queues(ctx, pattern) {
			wantsMore := true
			switch {
			case err != nil:
				yield(q, err)
				return
			case !q.Holder.Foreign:
				wantsMore = yield(q, nil)
			case isLock(locks.Prefix(), &q):
				lock := q // only these go to the heap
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

// ReadQueue is Client.Queue, and names a holder of another library.
func ReadQueue(ctx context.Context, locks *lockkeeper.Client, name string, maxWaiters int) (lockkeeper.Queue, error) {
	q, err := locks.Queue(ctx, name, maxWaiters)
	foreign.NewReader(locks).NameHolders(ctx, &q)
	return q, err
}

// isLock reports whether a key is probably a lock. Without a prefix, any key of the database could be a
// foreign lock, so such a key only counts as a lock if a process waits for it.
func isLock(prefix string, q *lockkeeper.Queue) bool {
	switch {
	case !q.Holder.Foreign:
		return true
	case keyspace.Type(q.Name) != "":
		return false
	}

	return prefix != "" || q.Length > 0
}
