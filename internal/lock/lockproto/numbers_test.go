package lockproto_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Scripts receive numbers as strings, and as a string, "10" sorts before "9". Likewise, these two times, in
// microseconds, sort on the wrong side of the present.
const (
	longAgo   = 9
	farFuture = 1e16
)

// grantingScripts has, for each script that grants the lock "a", a function that requests it for Bob.
var grantingScripts = map[string]func(s *realRedis, notAfter int64){
	"acquire": func(s *realRedis, notAfter int64) {
		s.acquire(lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob", NotAfter: notAfter})
	},
	"acquire_shared": func(s *realRedis, notAfter int64) {
		s.acquire(lockproto.Acquire{Keys: shared("a"), Owner: bobOf2, TTL: hour, Label: "Bob", NotAfter: notAfter})
	},
	"acquire_batch": func(s *realRedis, notAfter int64) {
		call := lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob", NotAfter: notAfter}
		s.send(batchOf(scripts.AcquireBatch, lockproto.PackAcquires, call.Encode(scripts)))
	},
	"acquireall": func(s *realRedis, notAfter int64) {
		lock := func(int) lockproto.Acquire {
			return lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob"}
		}
		s.send(lockproto.AcquireAll{Count: 1, Lock: lock, NotAfter: notAfter}.Encode(scripts))
	},
	"transfer": func(s *realRedis, notAfter int64) {
		keys := s.mustAcquire(mutex("a"), ann).Keys
		transfer := lockproto.Transfer{Keys: keys, From: ann, To: bob, TTL: hour, Label: "Bob", NotAfter: notAfter}
		s.send(transfer.Encode(scripts))
	},
	"release": func(s *realRedis, notAfter int64) {
		keys := s.mustAcquire(mutex("a"), ann).Keys
		next := lockproto.Acquire{Owner: bob, TTL: hour, Label: "Bob", Position: onlyPosition, NotAfter: notAfter}
		s.send(lockproto.Release{Keys: keys, Owner: ann, Next: next}.Encode(scripts))
	},
}

func TestDeadlinesCompareByValue(t *testing.T) {
	s := startRedis(t)
	for name, request := range grantingScripts {
		s.run(name+" after the deadline", func(t *testing.T, s *realRedis) {
			request(s, longAgo)
			assert.NotEqual(t, s.value("a").Label, "Bob")
		})
		s.run(name+" before the deadline", func(t *testing.T, s *realRedis) {
			request(s, farFuture)
			assert.Equal(t, s.value("a").Label, "Bob")
		})
	}
}

func TestFenceCounterComparesByValue(t *testing.T) {
	s := startRedis(t)
	for name, request := range grantingScripts {
		s.run(name, func(t *testing.T, s *realRedis) {
			s.Do(t, "SET", "{a}"+core.FenceSuffix, fmt.Sprint(longAgo))
			now := time.Now()

			request(s, now.Add(time.Hour).UnixMicro())

			anHourAgo := now.Add(-time.Hour).UnixMicro()
			assert.GreaterOrEqual(t, s.value("a").Fence, anHourAgo, "the token must come from the server's clock")
		})
	}
}

func TestUsedFenceComparesByValue(t *testing.T) {
	s := startRedis(t)
	const counter = "{a}" + core.FenceSuffix
	for name, tt := range map[string]struct {
		granted, used uint64
		wantCounter   string
	}{
		"unused tokens are returned":  {granted: 9, used: 10, wantCounter: "10"},
		"an earlier grant is ignored": {granted: 10, used: 9, wantCounter: "20"},
	} {
		s.run(name, func(t *testing.T, s *realRedis) {
			s.Do(t, "MSET", "a", fmt.Sprintf("%s%d:1:", ann, tt.granted), counter, "20")

			s.send(lockproto.Release{Keys: mutex("a"), Owner: ann, UsedFence: tt.used}.Encode(scripts))

			assert.Equal(t, fmt.Sprint(s.Do(t, "GET", counter)), tt.wantCounter)
		})
	}
}

func TestWaitQueueTimesCompareByValue(t *testing.T) {
	s := startRedis(t)
	const queue, waiters = "{a}" + core.LineSuffix, "{a}" + core.PlacesSuffix
	addExpiredWaiter := func(t *testing.T, owner string) {
		s.Do(t, "ZADD", queue, "1", owner)
		s.Do(t, "HSET", waiters, owner, fmt.Sprintf("%d:3600000:0:expired", longAgo))
	}

	for name, waiter := range map[string]string{"acquire": "cyd.1", "acquire_shared": "cyd.1~2"} {
		s.run(name+" skips an expired waiter", func(t *testing.T, s *realRedis) {
			addExpiredWaiter(t, waiter)

			grantingScripts[name](s, 0)

			assert.Equal(t, s.value("a").Label, "Bob")
		})
	}

	s.run("a full queue evicts an expired waiter", func(t *testing.T, s *realRedis) {
		s.mustAcquire(mutex("a"), ann)
		addExpiredWaiter(t, "cyd.1")

		s.acquire(lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Position: onlyPosition, Since: longAgo})

		assert.Equal(t, fmt.Sprint(s.Do(t, "ZRANGE", queue, "0", "-1", "WITHSCORES")), "[bob.1 9]")
	})
}
