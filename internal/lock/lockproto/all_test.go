package lockproto_test

import (
	"fmt"
	"reflect"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestAllNamesEachLockByItsIndex(t *testing.T) {
	s := startRedis(t)
	acquire := func(names ...string) lockproto.AcquireAllReply {
		lock := func(i int) lockproto.Acquire {
			return lockproto.Acquire{Keys: mutex(names[i]), Owner: ann, TTL: hour}
		}
		return lockproto.ReadAcquireAll(s.send(lockproto.AcquireAll{Count: 2, Lock: lock}.Encode(scripts)), 2)
	}

	s.mustAcquire(mutex("held"), bob)
	assertAcquireAllReply(t, acquire("a", "held"), lockproto.AcquireAllReply{IsRefused: true, HeldIndex: 1})

	s.Do(t, "SET", "{b}"+core.FenceSuffix, fmt.Sprint(int64(highFence)))
	granted := acquire("a", "b")
	require.True(t, granted.IsGranted, granted)
	assert.Equal(t, granted.Grant(0).Fence, s.value("a").Fence)
	assert.Equal(t, granted.Grant(1).Fence, highFence+1)

	lock := func(i int) (*lockproto.Keys, string) { return mutex([]string{"a", "held"}[i]), ann }
	released := must(lockproto.ReadReleaseAll(s.send(lockproto.ReleaseAll{Count: 2, Lock: lock}.Encode()), 2))
	assert.True(t, released.IsReleased(0), "Ann's own lock")
	assert.False(t, released.IsReleased(1), "Bob's lock")
}

func TestMalformedAcquireAllReplyIsNotARefusal(t *testing.T) {
	for _, raw := range []any{nil, int64(-1), int64(-4), []any{"5", "7"}} {
		t.Run(fmt.Sprint(raw), func(t *testing.T) {
			assertAcquireAllReply(t, lockproto.ReadAcquireAll(raw, 2), lockproto.AcquireAllReply{HeldIndex: -1})
		})
	}
}

func assertAcquireAllReply(t *testing.T, got, want lockproto.AcquireAllReply) {
	t.Helper()
	if !reflect.DeepEqual(got, want) {
		t.Errorf("got %+v, want %+v", got, want)
	}
}
