package lockkeeper

import (
	"cmp"
	"context"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode"

	"github.com/lockkeeper/lockkeeper/internal/core"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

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
	label := h.Label
	if strings.ContainsFunc(label, isObeyed) { // the label of any client, in any language
		label = strconv.Quote(label)
	}
	return label + " (fence " + h.Fence.String() + ")"
}

// isObeyed reports whether a terminal obeys a character instead of showing it: control characters, and
// marks that change the direction of a text.
func isObeyed(r rune) bool { return unicode.IsControl(r) || unicode.Is(unicode.Bidi_Control, r) }

func (h Holder) isSharer() bool { return h.Reader || h.Slots > 0 }

// parseHolder reads a lock's value.
func parseHolder(value string) Holder {
	v, ours := script.ParseValue(value)
	if !ours {
		return Holder{Foreign: true}
	}
	s := sharingOf(v.Owner)
	h := Holder{Owner: v.Owner, Fence: Fence(v.Fence), Since: time.UnixMicro(v.Since), Label: v.Label, Reader: s.isReader(), Slots: s.slots}
	if rest, ok := strings.CutPrefix(v.Label, groupLabel+" "); ok && s.isSharer && strings.HasPrefix(v.Owner, "*") {
		slots, _, _ := strings.Cut(rest, " ")
		h.Group, h.Label = max(1, strings.Count(slots, "1")), groupLabel
	}
	return h
}

// groupLabel begins the label of a lock with several holders, see lua/hold.lua.
const groupLabel = "several holders"

// A Hold is one holder of a Semaphore or a Shared lock.
type Hold struct {
	Holder Holder
	Left   time.Duration // until the hold ends unless it is renewed
}

// maxHolds is how many holders of one lock a Queue has.
const maxHolds = 1000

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

// readHolds returns the members of a lock's group, by slot and then by fence.
func (c *Client) readHolds(ctx context.Context, key string, most int) ([]Hold, error) {
	keys := c.lockOfKey(key, sharing{isSharer: true}).holdKeys()
	reply, err := c.run(ctx, holdersScript, c.boundOf(ctx), keys[:], []string{strconv.Itoa(most)})
	if err != nil {
		return nil, err
	}
	texts := script.Texts(reply)
	if len(texts)%2 != 1 {
		return nil, unexpected(reply)
	}
	now := time.UnixMicro(number(texts[0])).Truncate(time.Millisecond)
	var holds []Hold
	for pair := range slices.Chunk(texts[1:], 2) {
		end, rest, _ := strings.Cut(pair[1], ":")
		slot, rest, _ := strings.Cut(rest, ":")
		h := Hold{parseHolder(script.ValueMark + pair[0] + ":" + rest), time.UnixMilli(number(end)).Sub(now)}
		if h.Holder.Slot = int(number(slot)); h.Left >= 0 && !h.Holder.Foreign {
			holds = append(holds, h)
		}
	}
	slices.SortFunc(holds, func(a, b Hold) int {
		return cmp.Or(a.Holder.Slot-b.Holder.Slot, cmp.Compare(a.Holder.Fence, b.Holder.Fence))
	})
	return holds, nil
}

// breakHold ends the hold with this fence in a lock's group. It reports whether there was one.
func (c *Client) breakHold(ctx context.Context, key string, fence Fence) (bool, error) {
	holds, err := c.readHolds(ctx, key, MaxSlots)
	i := slices.IndexFunc(holds, func(h Hold) bool { return h.Holder.Fence == fence })
	if i < 0 {
		return false, err
	}
	l := c.lockOfKey(key, sharing{isSharer: true})
	args := []string{script.ValueMark + holds[i].Holder.Owner + ":", "", fence.String()}
	reply, err := c.run(ctx, l.scripts.release.one, c.boundOf(ctx), l.scriptKeys(), args)
	return reply == int64(1), err
}

// heldErrorLocked describes a lease of this process to the calls that wait for it.
func (l *Lease) heldErrorLocked(now core.Instant) *HeldError {
	h, s := l.hold.core, l.hold.lock.sharing
	return &HeldError{
		Name: l.lock.name,
		Holder: Holder{
			Owner: l.Owner(), Fence: l.Fence(), Label: h.Kind.Label, Since: l.lock.c.clock.at(l.began),
			Reader: s.isReader(), Slots: s.slots, Slot: h.Slot,
		},
		Left: max(0, h.Lease.Until().Sub(now)+h.Kind.Terms.Margin),
	}
}
