package lockproto_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestStateAndLineDescribeEachLock(t *testing.T) {
	s, locks := start(t), []string{"free", "a"}
	s.Do(t, "SET", "a", "foreign")
	held := lockproto.LockState{IsHeld: true, Value: "foreign", Left: -time.Millisecond}
	states := must(lockproto.ReadState(s.send(lockproto.State{LockKeys: locks}.Encode()), 2))
	want(t, "the states", []lockproto.LockState{states.Lock(0), states.Lock(1)}, []lockproto.LockState{{}, held})

	since := time.Now().Add(-time.Second).UnixMicro()
	s.acquire(lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "a:b", Position: onlyPosition, Since: since})
	line := must(lockproto.ReadInspectQueue(s.send(lockproto.InspectQueue{LockKeys: locks, MaxWaiters: 5}.Encode()), 2))[1]
	require.Equal(t, line.Lock, held)
	require.Equal(t, line.Length, 1)
	require.Len(t, line.Waiters, 1)
	want(t, "the waiter", line.Waiters[0], lockproto.Waiter{Owner: "bob.1", Label: "a:b", Since: time.UnixMicro(since), Left: line.Waiters[0].Left})
}

func TestHoldersListsTheGroup(t *testing.T) {
	s := start(t)
	fences := map[int]uint64{0: s.take(shared("a"), annOf2).Fence, 1: s.take(shared("a"), bobOf2).Fence}
	found := make(map[int]uint64)
	for _, member := range must(lockproto.ReadHolders(s.send(lockproto.Holders{LockKey: "a", MaxHolders: 5}.Encode()))) {
		value, _ := script.ParseValue(member.Value)
		found[member.Slot] = uint64(value.Fence)
		want(t, "the time left", member.Left.Round(time.Hour), time.Hour)
	}
	want(t, "the fences by slot", found, fences)
}
