package monitor

import (
	"context"
	"fmt"
	"iter"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/keyspace"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// A Lock is a lock as ls, show and watch print it; its JSON is part of the program's interface.
type Lock struct {
	Name    string      `json:"name"`
	Holder  *LockHolder `json:"holder"`  // null if the lock is free
	Waiting int         `json:"waiting"` // processes that wait
}

type LockHolder struct {
	Label        string    `json:"label"` // host and process, unless the process has another name
	Fence        string    `json:"fence"` // a string, since some JSON readers would round the number
	Owner        string    `json:"owner"`
	Since        time.Time `json:"since,omitzero"` // by the clock of Redis, like the other times
	HeldSeconds  float64   `json:"held_seconds"`
	LeaseSeconds float64   `json:"lease_seconds"` // until the lock is free, unless the lease is renewed; negative if it never ends
	Foreign      bool      `json:"foreign"`       // another program has the key; then only lease_seconds is known
}

func NewLock(q *lockkeeper.Queue) Lock {
	return Lock{Name: text.JSONName(q.Name), Holder: newLockHolder(q), Waiting: q.Length}
}

func newLockHolder(q *lockkeeper.Queue) *LockHolder {
	if !q.Held {
		return nil
	}
	h := &LockHolder{LeaseSeconds: text.Seconds(q.Left), Foreign: q.Holder.Foreign}
	if !h.Foreign {
		h.Label, h.Fence, h.Owner = text.JSONName(q.Holder.Label), q.Holder.Fence.String(), q.Holder.Owner
		h.Since, h.HeldSeconds = q.Holder.Since.UTC(), text.Seconds(HeldFor(q))
	}
	return h
}

// IsOfJob reports whether the lock belongs to a flush or to a schedule's job, which have their own pages
// and commands.
func (l *Lock) IsOfJob() bool { return isOfJob(l.Name) }

func isOfJob(lock string) bool {
	return strings.HasPrefix(lock, core.FlushLockPrefix) || strings.HasPrefix(lock, core.ScheduleLockPrefix)
}

// HeldFor returns how long the holder has had the lock, by the clock of the server.
func HeldFor(q *lockkeeper.Queue) time.Duration { return max(0, q.At.Sub(q.Holder.Since)) }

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
}

func NewQueue(q *lockkeeper.Queue) Queue {
	shown := Queue{NewLock(q), []LockWaiter{}}
	for _, w := range q.Waiters {
		shown.Waiters = append(shown.Waiters, LockWaiter{text.JSONName(w.Label), w.Owner, w.Since.UTC(), text.Seconds(WaitsFor(q, w)), w.Left == 0})
	}
	return shown
}

func WaitsFor(q *lockkeeper.Queue, w lockkeeper.Waiter) time.Duration {
	return max(0, q.At.Sub(w.Since))
}

// HolderName returns a short name for the holder of a lock.
func HolderName(h lockkeeper.Holder) string {
	if h.Foreign {
		return "another program"
	}
	return text.OrDash(text.Line(h.Label))
}

// HolderLine returns the name of a lock's holder, with the fence if there is one.
func HolderLine(h lockkeeper.Holder) string {
	if h.Foreign {
		return HolderName(h)
	}
	return fmt.Sprintf("%s (fence %s)", HolderName(h), h.Fence)
}

// HeldLocks returns the held locks whose names match a pattern, without other keys that look like locks.
func HeldLocks(ctx context.Context, locks *lockkeeper.Client, pattern string) iter.Seq2[lockkeeper.Queue, error] {
	return func(yield func(lockkeeper.Queue, error) bool) {
		for q, err := range locks.Queues(ctx, pattern) {
			if (err != nil || isLock(locks.Prefix(), &q)) && !yield(q, err) {
				return
			}
		}
	}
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
