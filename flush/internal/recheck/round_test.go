package recheck

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPartialRoundSearchesForSurplusOnlyAfterRemoval(t *testing.T) {
	const a, b, c = 1, 10, 100
	for name, tt := range map[string]struct {
		old, added  []uint64
		leftSurplus bool
		want        bool
	}{
		"same entries":           {old: []uint64{b, a}},
		"added":                  {old: []uint64{a, b}, added: []uint64{c}},
		"evicted from the cache": {old: []uint64{a}, added: []uint64{b}},
		"removed":                {old: []uint64{a}, want: true},
		"replaced":               {old: []uint64{a}, added: []uint64{c}, want: true},
		"delete was left":        {old: []uint64{a, b}, leftSurplus: true, want: true},
	} {
		t.Run(name, func(t *testing.T) {
			const isNew = true
			tracker := NewTracker()
			full := tracker.Begin(key, interval, onePage)
			full.AddEntry(a, isNew)
			full.AddEntry(b, isNew)
			if tt.leftSurplus {
				full.LeaveSurplus()
			}
			tracker.Finish(full)

			partial := tracker.Begin(key, interval, onePage)
			for _, identity := range tt.old {
				partial.AddEntry(identity, !isNew)
			}
			for _, identity := range tt.added {
				partial.AddEntry(identity, isNew)
			}

			assert.True(t, full.NeedsSurplusSearch())
			assert.Equal(t, partial.NeedsSurplusSearch(), tt.want)
		})
	}
}

// listRound reads a key with several pages, and returns the unfinished round.
func listRound(tracker *Tracker, key string, names ...string) Round {
	round := tracker.Begin(key, interval, severalPages)
	for _, name := range names {
		round.ListName(name)
	}
	return round
}

func TestPartialRoundNamesRemovedEntries(t *testing.T) {
	tracker := NewTracker()
	long := strings.Repeat("x", 300)
	tracker.Finish(listRound(tracker, key, "stays", "twice", "", long, "twice"))

	round := listRound(tracker, key, "new", "stays")

	removed, ok := round.RemovedNames()
	assert.True(t, ok)
	assert.SliceEqual(t, removed, []string{"", "twice", long})
}

func TestRemovedEntriesAreUnknownAfterDoubt(t *testing.T) {
	overHalf := strings.Repeat("x", 5<<20)
	tests := []struct {
		name   string
		before func(tracker *Tracker, round *Round) // round finishes afterward
		after  func(tracker *Tracker)
	}{
		{name: "delete was left", before: func(_ *Tracker, round *Round) { round.LeaveSurplus() }},
		{name: "entry was unreadable", before: func(_ *Tracker, round *Round) { round.DropList() }},
		{name: "key is too large", before: func(_ *Tracker, round *Round) { round.ListName(overHalf + overHalf) }},
		{name: "other key has the room", before: func(tracker *Tracker, round *Round) {
			tracker.Finish(listRound(tracker, "other", overHalf))
			round.ListName(overHalf)
		}},
		{name: "round was abandoned", after: func(tracker *Tracker) { listRound(tracker, key, "a", "written") }},
		{name: "key is due", after: func(tracker *Tracker) { tracker.Forget(key) }},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			tracker := NewTracker()
			first := listRound(tracker, key, "a", "b")
			if tt.before != nil {
				tt.before(tracker, &first)
			}
			tracker.Finish(first)
			if tt.after != nil {
				tt.after(tracker)
			}

			round := listRound(tracker, key, "a")

			_, ok := round.RemovedNames()
			assert.False(t, ok)
		})
	}
}
