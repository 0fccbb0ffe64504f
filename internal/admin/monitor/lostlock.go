package monitor

import (
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

// StateLockLost means that a lock is closed because Redis lost it. It fails no check, because the lock reopens by itself.
const StateLockLost = "LOCK LOST"

// IsLost reports whether the lock is closed because Redis lost it.
func (l *Lock) IsLost() bool { return l.LostFence != "" }

// DescribeClosed explains a lock that has a LostFence.
func DescribeClosed(q *lockkeeper.Queue) string { return describeClosed(q.Name, q.Left) }

func describeClosed(name string, left time.Duration) string {
	return text.QuoteName(name) + " is closed for up to " + text.Duration(left) + ": Redis lost the lock, and its holder may still be working"
}

// LostState returns one state for all the lost locks, or nil if there are none. One data loss can close many locks,
// which must not crowd out the states of the jobs.
func LostState(lost []Lock, commands text.CommandBuilder) *State {
	if len(lost) == 0 {
		return nil
	}

	first := lost[0]
	state := &State{Name: StateLockLost, Kind: "lock", Do: seeOutputOf(commands.LineFor("show", first.Name))}
	if len(lost) == 1 {
		state.Of = first.Name
		state.Text = describeClosed(first.Name, text.FromSeconds(first.ClosedSeconds))
		return state
	}

	list := nameFirst(lost, func(l Lock) string { return text.QuoteName(l.Name) })

	state.Text = "several locks are closed (" + list + "): Redis lost them, and their holders may still be working"
	return state
}
