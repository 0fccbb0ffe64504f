package lockproto_test

import (
	"fmt"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
)

// Scripts receive numbers as strings, and as a string, "10" sorts before "9". Likewise, these two times, in
// microseconds, sort on the wrong side of the present.
const (
	longAgo   = 9
	farFuture = 1e16
)

// grantingScripts has, for each script that grants the lock "a", a function that requests it for Bob.
var grantingScripts = map[string]func(s *server, notAfter int64){
	"acquire": func(s *server, notAfter int64) {
		s.acquire(lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob", NotAfter: notAfter})
	},
	"acquire_shared": func(s *server, notAfter int64) {
		s.acquire(lockproto.Acquire{Keys: shared("a"), Owner: bobOf2, TTL: hour, Label: "Bob", NotAfter: notAfter})
	},
	"acquire_batch": func(s *server, notAfter int64) {
		r := lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob", NotAfter: notAfter}.Encode(scripts)
		s.send(lockproto.Request{Script: scripts.AcquireBatch, Keys: r.Keys, Args: lockproto.PackAcquires([][]string{r.Args})})
	},
	"acquireall": func(s *server, notAfter int64) {
		lock := func(int) lockproto.Acquire {
			return lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Label: "Bob"}
		}
		s.send(lockproto.AcquireAll{Count: 1, Lock: lock, NotAfter: notAfter}.Encode(scripts))
	},
	"transfer": func(s *server, notAfter int64) {
		keys := s.take(mutex("a"), ann).Keys
		s.send(lockproto.Transfer{Keys: keys, From: ann, To: bob, TTL: hour, Label: "Bob", NotAfter: notAfter}.Encode(scripts))
	},
	"release": func(s *server, notAfter int64) {
		keys := s.take(mutex("a"), ann).Keys
		next := lockproto.Acquire{Owner: bob, TTL: hour, Label: "Bob", Position: onlyPosition, NotAfter: notAfter}
		s.send(lockproto.Release{Keys: keys, Owner: ann, Next: next}.Encode(scripts))
	},
}

func TestDeadlinesCompareByValue(t *testing.T) {
	s := start(t)
	for name, request := range grantingScripts {
		for notAfter, isGranted := range map[int64]bool{longAgo: false, farFuture: true} {
			s.Do(t, "FLUSHDB")
			request(s, notAfter)
			want(t, fmt.Sprintf("%s grants with the deadline %d", name, notAfter), s.value("a").Label == "Bob", isGranted)
		}
	}
}

func TestFenceCounterComparesByValue(t *testing.T) {
	s := start(t)
	for name, request := range grantingScripts {
		s.Do(t, "FLUSHDB")
		s.Do(t, "SET", "{a}"+core.FenceSuffix, fmt.Sprint(longAgo))
		now := time.Now()
		request(s, now.Add(time.Hour).UnixMicro())
		if got := s.value("a").Fence; got < now.Add(-time.Hour).UnixMicro() {
			t.Errorf("%s: got the fencing token %d, want the server's time", name, got)
		}
	}
}

func TestUsedFenceComparesByValue(t *testing.T) {
	s := start(t)
	const counter = "{a}" + core.FenceSuffix
	for name, tt := range map[string]struct {
		granted, used uint64
		wantCounter   string
	}{
		"unused tokens are returned":  {granted: 9, used: 10, wantCounter: "10"},
		"an earlier grant is ignored": {granted: 10, used: 9, wantCounter: "20"},
	} {
		s.Do(t, "MSET", "a", fmt.Sprintf("%s%d:1:", ann, tt.granted), counter, "20")
		s.send(lockproto.Release{Keys: mutex("a"), Owner: ann, UsedFence: tt.used}.Encode(scripts))
		want(t, name, fmt.Sprint(s.Do(t, "GET", counter)), tt.wantCounter)
	}
}

func TestWaitQueueTimesCompareByValue(t *testing.T) {
	s := start(t)
	const queue, places = "{a}" + core.LineSuffix, "{a}" + core.PlacesSuffix
	addExpiredWaiter := func(owner string) {
		s.Do(t, "ZADD", queue, "1", owner)
		s.Do(t, "HSET", places, owner, fmt.Sprintf("%d:3600000:0:expired", longAgo))
	}

	for name, waiter := range map[string]string{"acquire": "cyd.1", "acquire_shared": "cyd.1~2"} {
		s.Do(t, "FLUSHDB")
		addExpiredWaiter(waiter)
		grantingScripts[name](s, 0)
		want(t, name+", the holder", s.value("a").Label, "Bob")
	}

	s.Do(t, "FLUSHDB")
	s.take(mutex("a"), ann)
	addExpiredWaiter("cyd.1")
	s.acquire(lockproto.Acquire{Keys: mutex("a"), Owner: bob, TTL: hour, Position: onlyPosition, Since: longAgo})
	want(t, "the queue with room for one", fmt.Sprint(s.Do(t, "ZRANGE", queue, "0", "-1", "WITHSCORES")), "[bob.1 9]")
}
