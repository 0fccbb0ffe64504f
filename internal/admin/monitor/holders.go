package monitor

import (
	"cmp"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/text"
)

const (
	// MaxHolds is the maximum number of holders listed in a lockkeeper.Queue.
	MaxHolds = 1000

	// maxNamed is the maximum number of holders or locks named in a message.
	maxNamed = 3
)

// Holds returns the holds of any kind of lock, ordered by slot. If Redis didn't list a group's members, for example
// because the group just ended, it returns the group as a single hold.
func Holds(q *lockkeeper.Queue) []lockkeeper.Hold {
	if !q.Held || len(q.Holds) > 0 {
		return q.Holds
	}

	return []lockkeeper.Hold{{Holder: q.Holder, Left: q.Left}}
}

// OldestHold returns the oldest hold of a lock, which must be held. The group's own age isn't useful, because a busy
// semaphore is never free.
func OldestHold(q *lockkeeper.Queue) lockkeeper.Hold {
	return slices.MinFunc(Holds(q), func(a, b lockkeeper.Hold) int { return a.Holder.Since.Compare(b.Holder.Since) })
}

// FindHold returns the individual hold with the given fencing token.
func FindHold(q *lockkeeper.Queue, fence lockkeeper.Fence) (hold lockkeeper.Hold, found bool) {
	for _, hold := range Holds(q) {
		if hold.Holder.Fence == fence && hold.Holder.Group == 0 {
			return hold, true
		}
	}

	return hold, false
}

// MayHaveMoreHolds reports whether q's list of holders may be truncated.
func MayHaveMoreHolds(q *lockkeeper.Queue) bool { return len(q.Holds) >= MaxHolds }

// HeldFor returns how long the oldest holder has held the lock, by the Redis clock.
func HeldFor(q *lockkeeper.Queue) time.Duration {
	if !q.Held {
		return 0
	}

	return HoldAge(q, OldestHold(q))
}

// HoldAge returns the age of one hold, by the Redis clock.
func HoldAge(q *lockkeeper.Queue, h lockkeeper.Hold) time.Duration {
	return max(0, q.At.Sub(h.Holder.Since))
}

// IsSharer reports whether a holder is a reader or holds a semaphore slot.
func IsSharer(h lockkeeper.Holder) bool { return h.Reader || h.Slots > 0 }

// IsTicket reports whether a hold is a ticket that no process has adopted yet.
func IsTicket(h lockkeeper.Holder) bool { return strings.HasPrefix(h.Owner, "ticket.") }

// Sharing is the mode in which a lock is held or requested. The zero value means exclusive.
type Sharing struct {
	Reader bool `json:"reader,omitempty"`
	Slots  int  `json:"slots,omitempty"` // of a semaphore
}

// SharingOf parses the suffix of a waiter's owner token: ~N for a semaphore, or ~0 for a reader.
func SharingOf(w lockkeeper.Waiter) Sharing {
	_, digits, _ := strings.Cut(w.Owner, "~")
	n, err := strconv.ParseUint(digits, 10, 31)
	if err != nil {
		return Sharing{}
	}

	return Sharing{Reader: n == 0, Slots: int(n)}
}

// IsShared reports whether others can hold the lock at the same time.
func (s Sharing) IsShared() bool { return s != Sharing{} }

// Kind formats the lock mode for display.
func (s Sharing) Kind() string {
	switch {
	case s.Reader:
		return "reader"
	case s.Slots > 0:
		return "semaphore of " + strconv.Itoa(s.Slots)
	}

	return "exclusive"
}

// role returns the annotation for a holder's label, or "" for an exclusive lock.
func (s Sharing) role(slot int) string {
	switch {
	case s.Reader:
		return "reader"
	case s.Slots > 0:
		return fmt.Sprintf("slot %d of %d", slot, s.Slots)
	}

	return ""
}

// HolderLabel returns the label of a holder, safe for a terminal.
func HolderLabel(h lockkeeper.Holder) string {
	if h.Foreign {
		return cmp.Or(h.Label, "another program") // the label comes from package foreign
	}

	return text.OrDash(text.Line(h.Label))
}

// HolderName returns a holder's label, annotated with its slot or reader role.
func HolderName(h lockkeeper.Holder) string { return describeHolder(h, "") }

// HolderLine is like HolderName, but includes the fencing token if there is one.
func HolderLine(h lockkeeper.Holder) string {
	if h.Foreign {
		return HolderName(h)
	}

	return describeHolder(h, "fence "+h.Fence.String())
}

func describeHolder(h lockkeeper.Holder, fence string) string {
	var details []string
	if IsSharer(h) && h.Group == 0 {
		details = append(details, Sharing{h.Reader, h.Slots}.role(h.Slot))
	}

	if IsTicket(h) {
		details = append(details, "not adopted yet")
	}

	if fence != "" {
		details = append(details, fence)
	}

	if len(details) == 0 {
		return HolderLabel(h)
	}

	return HolderLabel(h) + " (" + strings.Join(details, ", ") + ")"
}

// CountHolders formats the number of holders, as in "3 readers".
func CountHolders(q *lockkeeper.Queue) string {
	holds := Holds(q)
	one, many := "reader", "readers"
	if slices.ContainsFunc(holds, func(h lockkeeper.Hold) bool { return !h.Holder.Reader }) {
		one, many = "holder", "holders"
	}

	switch {
	case MayHaveMoreHolds(q):
		return "at least " + text.Count(len(holds), one, many)
	case len(holds) == 1 && holds[0].Holder.Group > 0:
		return "several " + many
	}

	return text.Count(len(holds), one, many)
}

// HoldersLine describes who holds a lock: a single holder with its fencing token, or a count with the first few labels.
func HoldersLine(q *lockkeeper.Queue) string {
	holds := Holds(q)
	if len(holds) == 1 {
		return HolderLine(holds[0].Holder)
	}

	labels := nameFirst(holds, func(hold lockkeeper.Hold) string { return HolderLabel(hold.Holder) })
	return CountHolders(q) + " (" + labels + ")"
}

// nameFirst lists the names of up to maxNamed items, and says if there are more.
func nameFirst[T any](items []T, nameOf func(T) string) string {
	var names []string
	for _, item := range items[:min(len(items), maxNamed)] {
		names = append(names, nameOf(item))
	}

	list := strings.Join(names, ", ")
	if len(items) > len(names) {
		list += " and more"
	}

	return list
}
