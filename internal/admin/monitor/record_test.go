package monitor

import (
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// If an overview lists only some locks, one that appears in the next overview may have been held all along.
func TestTruncatedLockListRecordsNoChanges(t *testing.T) {
	var r record
	at := time.Now()

	// update records an overview that lists names out of held locks, and returns the number of changes so far.
	update := func(held int, names ...string) int {
		at = at.Add(time.Second)
		o := &Overview{At: at, Redis: Redis{Answers: true}, Locks: Locks{Held: held, queues: []lockkeeper.Queue{}}}
		for _, name := range names {
			state := lockkeeper.State{Name: name, Held: true, Holder: lockkeeper.Holder{Owner: name}, Left: time.Minute}
			q := lockkeeper.Queue{State: state}
			o.Locks.queues = append(o.Locks.queues, q)
			o.Locks.List = append(o.Locks.List, NewLock(&q))
		}
		return len(r.update(o))
	}

	assert.Equal(t, update(200, "a"), 0, "first overview")
	assert.Equal(t, update(2, "a", "b"), 0, "b may have been held before")
	assert.Equal(t, update(3, "a", "b", "c"), 1, "c was acquired")
	assert.Equal(t, update(200, "c"), 1, "a and b may still be held")
	assert.Equal(t, update(1, "c"), 1, "the previous list was truncated")
	assert.Equal(t, update(0), 2, "c was released")
}

func TestLockChangesAreRepeatsOnlyForOneHolder(t *testing.T) {
	var r record
	r.add(Change{Kind: "flush", Name: "views"})
	for holder := range 2 * maxChanges {
		r.addLockChange(now, "orders", "was acquired by web-"+strconv.Itoa(holder))
	}

	r.addLockChange(now, "orders", "was acquired by web-198")

	assert.Len(t, r.changes, maxChangesPerLock+1, "the flush job's change must stay")
	assert.Equal(t, r.changes[0].Times, 2)
	assert.Equal(t, r.changes[1].Text, "was acquired by web-199")
	assert.Equal(t, r.changes[1].Times, 1)
}

func TestPausesOfTwoUsersAreSeparateChanges(t *testing.T) {
	var r record
	for i, pauses := range [][]flush.Pause{nil, {{By: "ann"}}, nil, {{By: "bob"}}} {
		status := flush.Status{Pauses: pauses, Members: []flush.Member{{Epoch: 1}}}
		r.updateStates(overviewOf(NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now)), i == 0)
	}

	assert.Len(t, r.changes, 3)
	assert.Contains(t, r.changes[0].Text, "bob")
	assert.Equal(t, r.changes[0].Times, 1)
}

func TestSampleMarksUnknownValues(t *testing.T) {
	t.Parallel()
	active := []flush.Member{{Epoch: 1, Scans: []flush.ScanResult{{Table: "views"}}}}
	unresponsive := []flush.Member{{Epoch: 1, Age: time.Minute}}
	for name, tt := range map[string]struct {
		status                flush.Status
		age                   time.Duration
		oldestKnown, outKnown bool
	}{
		"idle take mapping":     {status: flush.Status{Polls: true, Members: active}, oldestKnown: true, outKnown: true},
		"halted take mapping":   {status: flush.Status{Polls: true, Members: active, Restored: now}, outKnown: true},
		"unresponsive worker":   {status: flush.Status{Polls: true, Members: unresponsive}},
		"dirty key, no worker":  {status: flush.Status{Dirty: 1, Oldest: time.Second}, oldestKnown: true},
		"key of unknown age":    {status: flush.Status{Dirty: 1, Unaged: 1, Members: active}, outKnown: true},
		"status is out of date": {status: flush.Status{Members: active}, age: time.Minute},
	} {
		t.Run(name, func(t *testing.T) {
			job := flushWithStatus(tt.status)
			job.Rates = &Rates{}

			got := job.Sample(now.Add(tt.age))

			assert.Equal(t, got.OldestKnown, tt.oldestKnown)
			assert.Equal(t, got.OutKnown, tt.outKnown)
		})
	}
}

func TestMissingRowsAreRecordedOnce(t *testing.T) {
	for _, tt := range []struct {
		name   string
		parked int
		want   []string // newest first
	}{
		{name: "alone", want: []string{"OK", "ROWS MISSING"}},
		{name: "behind parked keys", parked: 1, want: []string{"ROWS MISSING"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var r record
			for i, isLosing := range []bool{false, true, true, false} {
				status := withMissingRows()
				status.Parked = tt.parked
				if !isLosing {
					status.Members[0].RowsMissing = nil
				}

				o := overviewOf(NewFlush(Origin{}, "views", status, lockkeeper.State{Held: true}, now))
				r.updateStates(o, i == 0)
			}

			var events []string
			for _, change := range r.changes {
				events = append(events, change.event)
				assert.Equal(t, change.Times, 1, change.Text)
			}
			assert.SliceEqual(t, events, tt.want)
		})
	}
}
