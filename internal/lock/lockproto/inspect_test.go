package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestStateAndInspectQueueDescribeEachLock(t *testing.T) {
	s := startRedis(t)
	keys := []string{"free", "a"}
	s.Do(t, "SET", "a", "foreign")
	held := lockproto.LockState{IsHeld: true, Value: "foreign", Left: -time.Millisecond}

	states := must(lockproto.ReadState(s.send(lockproto.State{LockKeys: keys}.Encode()), len(keys)))
	assert.Equal(t, states.Lock(0), lockproto.LockState{})
	assert.Equal(t, states.Lock(1), held)

	since := time.Now().Add(-time.Second).UnixMicro()
	s.acquire(lockproto.Acquire{
		Keys: mutex("a"), Owner: bob, TTL: hour, Label: "a:b", Position: onlyPosition, Since: since,
	})
	raw := s.send(lockproto.InspectQueue{LockKeys: keys, MaxWaiters: 5}.Encode())

	queue := must(lockproto.ReadInspectQueue(raw, len(keys)))[1]
	assert.Equal(t, queue.Lock, held)
	assert.Equal(t, queue.Length, 1)
	require.Len(t, queue.Waiters, 1)
	got := queue.Waiters[0]
	assert.Equal(t, got, lockproto.Waiter{Owner: "bob.1", Label: "a:b", Since: time.UnixMicro(since), Left: got.Left})
}

func TestHoldersListsTheGroup(t *testing.T) {
	s := startRedis(t)
	first := s.mustAcquire(shared("a"), annOf2)
	second := s.mustAcquire(shared("a"), bobOf2)

	holders := must(lockproto.ReadHolders(s.send(lockproto.Holders{LockKey: "a", MaxHolders: 5}.Encode())))

	assert.Len(t, holders, 2)
	fenceBySlot := make(map[int]uint64)
	for _, holder := range holders {
		value, _ := script.ParseValue(holder.Value)
		fenceBySlot[holder.Slot] = uint64(value.Fence)
		assert.Equal(t, holder.Left.Round(time.Hour), time.Hour)
	}
	assert.Equal(t, fenceBySlot[0], first.Fence)
	assert.Equal(t, fenceBySlot[1], second.Fence)
}
