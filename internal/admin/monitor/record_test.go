package monitor

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// If an overview has only some of the locks, a new lock in it may have been held before.
func TestChangesOfManyLocks(t *testing.T) {
	var r record
	at := time.Now()
	look := func(held int, names ...string) int {
		at = at.Add(time.Second)
		o := &Overview{At: at, Redis: Redis{Answers: true}, Locks: Locks{Held: held, queues: []lockkeeper.Queue{}}}
		for _, name := range names {
			q := lockkeeper.Queue{State: lockkeeper.State{Name: name, Held: true, Holder: lockkeeper.Holder{Owner: name}, Left: time.Minute}}
			o.Locks.queues, o.Locks.List = append(o.Locks.queues, q), append(o.Locks.List, NewLock(&q))
		}
		return len(r.update(o))
	}
	for i, tt := range []struct {
		held  int
		names []string
		want  int // changes by then
	}{
		{200, []string{"a"}, 0},
		{2, []string{"a", "b"}, 0}, // b may have been held before
		{3, []string{"a", "b", "c"}, 1},
		{200, []string{"c"}, 1},
		{1, []string{"c"}, 1},
		{0, nil, 2},
	} {
		assert.Equal(t, look(tt.held, tt.names...), tt.want, i)
	}
}

func TestSampleMarksUnknownValues(t *testing.T) {
	t.Parallel()
	active := []flush.Member{{Epoch: 1, Scans: []flush.ScanResult{{Table: "views"}}}}
	silent := []flush.Member{{Epoch: 1, Age: time.Minute}}
	for name, tt := range map[string]struct {
		status                flush.Status
		age                   time.Duration
		oldestKnown, outKnown bool
	}{
		"idle take mapping":     {status: flush.Status{Polls: true, Members: active}, oldestKnown: true, outKnown: true},
		"halted take mapping":   {status: flush.Status{Polls: true, Members: active, Restored: now}, outKnown: true},
		"silent worker":         {status: flush.Status{Polls: true, Members: silent}},
		"dirty key, no worker":  {status: flush.Status{Dirty: 1, Oldest: time.Second}, oldestKnown: true},
		"key of unknown age":    {status: flush.Status{Dirty: 1, Unaged: 1, Members: active}, outKnown: true},
		"status is out of date": {status: flush.Status{Members: active}, age: time.Minute},
	} {
		f := judgeFlush(tt.status)
		f.Rates = &Rates{}
		got := newSample(f, now.Add(tt.age))
		assert.Equal(t, got.OldestKnown, tt.oldestKnown, name)
		assert.Equal(t, got.OutKnown, tt.outKnown, name)
	}
}
