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
	// MaxHolds is how many holders of one lock a lockkeeper.Queue has.
	MaxHolds = 1000

	// maxNamedHolders is how many holders a sentence names.
	maxNamedHolders = 3
)

// Holds returns each holder of a lock of any kind, by slot. If Redis has not listed the members of a group, for
// example because it has just ended, the result is the group itself.
func Holds(q *lockkeeper.Queue) []lockkeeper.Hold {
	if !q.Held || len(q.Holds) > 0 {
		return q.Holds
	}

	return []lockkeeper.Hold{{Holder: q.Holder, Left: q.Left}}
}

// OldestHold returns the hold of a held lock that began first. The age of a group says nothing, because a busy
// semaphore is never free.
func OldestHold(q *lockkeeper.Queue) lockkeeper.Hold {
	return slices.MinFunc(Holds(q), func(a, b lockkeeper.Hold) int { return a.Holder.Since.Compare(b.Holder.Since) })
}

// FindHold returns the hold of one holder, by its fence.
func FindHold(q *lockkeeper.Queue, fence lockkeeper.Fence) (hold lockkeeper.Hold, found bool) {
	for _, hold := range Holds(q) {
		if hold.Holder.Fence == fence && hold.Holder.Group == 0 {
			return hold, true
		}
	}

	return hold, false
}

// MayHaveMoreHolds reports whether a lock has so many holders that some may be missing in q.
func MayHaveMoreHolds(q *lockkeeper.Queue) bool { return len(q.Holds) >= MaxHolds }

// HeldFor returns how long the oldest holder has had the lock, by the clock of the server.
func HeldFor(q *lockkeeper.Queue) time.Duration {
	if !q.Held {
		return 0
	}

	return HoldAge(q, OldestHold(q))
}

// HoldAge returns how long one holder has had the lock, by the clock of the server.
func HoldAge(q *lockkeeper.Queue, h lockkeeper.Hold) time.Duration {
	return max(0, q.At.Sub(h.Holder.Since))
}

// IsSharer reports whether a holder is a reader, or has a slot of a semaphore.
func IsSharer(h lockkeeper.Holder) bool { return h.Reader || h.Slots > 0 }

// IsTicket reports whether a hold was passed on, and waits for a process that adopts it.
func IsTicket(h lockkeeper.Holder) bool { return strings.HasPrefix(h.Owner, "ticket.") }

// A Sharing says with whom a holder or a waiter shares its lock. The zero value is that of a mutex.
type Sharing struct {
	Reader bool `json:"reader,omitempty"`
	Slots  int  `json:"slots,omitempty"` // of a semaphore
}

// SharingOf reads the end of a waiter's owner: ~N for a semaphore, and ~0 for a reader.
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

// Kind returns the kind of lock in words.
func (s Sharing) Kind() string {
	switch {
	case s.Reader:
		return "reader"
	case s.Slots > 0:
		return "semaphore of " + strconv.Itoa(s.Slots)
	}

	return "exclusive"
}

// role returns the few words that follow the label of a holder, or "" for a mutex.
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
		return cmp.Or(h.Label, "another program") // package foreign has made the label
	}

	return text.OrDash(text.Line(h.Label))
}

// HolderName returns a short name for one holder: its label, and its slot or that it is a reader.
func HolderName(h lockkeeper.Holder) string { return describeHolder(h, "") }

// HolderLine is HolderName with the fence, if there is one.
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

// CountHolders says how many hold a lock, as in "3 readers".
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

// HoldersLine names the holders of a held lock: one with its fence, or the number of several and the first labels.
func HoldersLine(q *lockkeeper.Queue) string {
	holds := Holds(q)
	if len(holds) == 1 {
		return HolderLine(holds[0].Holder)
	}

	var labels []string
	for _, hold := range holds[:min(len(holds), maxNamedHolders)] {
		labels = append(labels, HolderLabel(hold.Holder))
	}

	list := strings.Join(labels, ", ")
	if len(holds) > len(labels) {
		list += " and more"
	}

	return CountHolders(q) + " (" + list + ")"
}
