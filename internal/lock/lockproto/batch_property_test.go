package lockproto_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// From the same random state, a script for several locks must produce the same replies and keys as one request per lock.
func TestBatchesAgreeWithSingleRequests(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		draw    func(*rand.Rand) []lockproto.Acquire
		batched func(*frozenServer, []lockproto.Acquire) []any // a nil reply means that the script skipped the lock
		single  func(*frozenServer, lockproto.Acquire) any
	}{
		"acquire_batch": {drawBatch, (*frozenServer).acquireBatch, (*frozenServer).acquireOne},
		"release_batch": {drawBatch, (*frozenServer).releaseBatch, (*frozenServer).releaseOne},
		"acquireall":    {drawMultiLock, (*frozenServer).acquireAll, (*frozenServer).acquireFence},
		"releaseall":    {drawMultiLock, (*frozenServer).releaseAll, (*frozenServer).releaseOne},
		"renew":         {drawMultiLock, (*frozenServer).renewAll, (*frozenServer).renewOne},
		"renew_shared":  {drawSlots, (*frozenServer).renewAll, (*frozenServer).renewOne},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &frozenServer{server: start(t), frozen: make(map[*script.Script]*script.Script)}
			for _, seed := range testcost.Seeds(t, 150) {
				calls := tt.draw(rand.New(rand.NewPCG(seed, 1)))
				sendRemaining := func(replies []any) string {
					for i, call := range calls {
						if replies[i] == nil {
							replies[i] = tt.single(s, call)
						}
					}
					return fmt.Sprint("replies: ", replies, "\n", s.send(lockproto.Request{Script: dumpKeys}))
				}
				s.reset(seed)
				batched := sendRemaining(tt.batched(s, calls))
				s.reset(seed)
				single := sendRemaining(make([]any, len(calls)))
				if batched != single {
					t.Fatalf("seed %d\nbatched %s\n\nsingle %s", seed, batched, single)
				}
			}
		})
	}
}

const (
	frozenSeconds = 1_800_000_000
	frozenMicros  = frozenSeconds*1_000_000 + 42

	// freezeTime makes replies reproducible: TIME reads its seconds from the key "now", and PTTL rounds up to hours.
	freezeTime = `local real = redis
local redis = setmetatable({call = function(command, ...)
  if command == 'TIME' then
    return {real.call('GET', 'now'), '42'}
  end
  local reply = real.call(command, ...)
  if command == 'PTTL' and reply > 0 then
    return math.ceil(reply / 3600000) * 3600000
  end
  return reply
end}, {__index = real})
`
)

// dumpKeys lists all keys with their TTLs, rounded to hours, and their contents.
var dumpKeys = script.New(`local lines = {}
for i, key in ipairs(redis.call('KEYS', '*')) do
  local kind, ttl = redis.call('TYPE', key).ok, redis.call('TTL', key)
  local items = kind == 'string' and {redis.call('GET', key)}
    or kind == 'hash' and redis.call('HGETALL', key)
    or redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')
  lines[i] = key .. ' (' .. (ttl < 0 and 'no TTL' or math.floor(ttl / 3600 + 0.5) .. 'h') .. ') ' .. table.concat(items, ' ')
end
table.sort(lines)
return table.concat(lines, '\n')`)

var (
	lockNames     = []string{"a", "b", "c"}
	queuePosition = lockproto.QueuePosition("60000:3600000:0:0:") // see lua/queue.lua; a handoff lasts an hour
)

func oneOf[T any](rng *rand.Rand, choices ...T) T { return choices[rng.IntN(len(choices))] }

// drawMultiLock returns calls for distinct locks. Sometimes their deadline has passed.
func drawMultiLock(rng *rand.Rand) (calls []lockproto.Acquire) {
	notAfter := frozenMicros + oneOf[int64](rng, -1, 0, 1, 1, 1)
	for _, i := range rng.Perm(len(lockNames))[:oneOf(rng, 2, 3)] {
		calls = append(calls, lockproto.Acquire{
			Keys: mutex(lockNames[i]), Owner: oneOf(rng, ann, bob), TTL: oneOf(rng, hour, day), Label: oneOf(rng, "x", "y"), NotAfter: notAfter,
		})
	}
	return calls
}

// drawBatch returns calls that fit into one batch. Two of them may compete for a lock, or be duplicates.
func drawBatch(rng *rand.Rand) []lockproto.Acquire {
	calls := drawMultiLock(rng)
	if rng.IntN(2) == 0 {
		rival := calls[0]
		rival.Owner = oneOf(rng, cyd, rival.Owner)
		calls = append(calls, rival)
	}
	place := oneOf(rng, "", queuePosition)
	for i := range calls {
		calls[i].TTL = calls[0].TTL
		calls[i].Label = calls[0].Label
		calls[i].Position = place
	}
	return calls
}

// drawSlots returns calls for semaphores.
func drawSlots(rng *rand.Rand) []lockproto.Acquire {
	calls := drawMultiLock(rng)
	for i, call := range calls {
		calls[i].Keys = shared(call.Keys.Lock())
		calls[i].Owner = oneOf(rng, annOf2, bobOf2)
	}
	return calls
}

// A frozenServer is a real Redis whose scripts see a fixed time.
type frozenServer struct {
	*server
	frozen map[*script.Script]*script.Script
}

func (s *frozenServer) send(r lockproto.Request) any {
	if s.frozen[r.Script] == nil {
		s.frozen[r.Script] = script.New(freezeTime + r.Script.Source())
	}
	r.Script = s.frozen[r.Script]
	return s.server.send(r)
}

func (s *frozenServer) command(args ...string) { must(s.conn.Do(s.t.Context(), args...)) }

// reset puts each lock into a state that depends only on the seed.
func (s *frozenServer) reset(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 2))
	s.command("FLUSHDB")
	s.command("SET", "now", strconv.Itoa(frozenSeconds-1))
	for _, name := range lockNames {
		acquire := func(keys *lockproto.Keys, owners ...string) {
			for _, owner := range owners {
				s.acquireOne(lockproto.Acquire{Keys: keys, Owner: owner, TTL: lockproto.MillisOf(2 * time.Hour), Position: queuePosition})
			}
		}
		switch rng.IntN(12) { // otherwise the lock was never used
		case 0, 1:
			acquire(mutex(name), oneOf(rng, ann, bob, "lk1:ann.10:"))
		case 2: // with a waiter
			acquire(mutex(name), ann, oneOf(rng, bob, cyd))
		case 3: // the holder has expired, and a waiter is left
			acquire(mutex(name), ann, oneOf(rng, bob, cyd))
			s.command("DEL", name)
		case 4, 5:
			acquire(shared(name), oneOf(rng, annOf2, bobOf2), oneOf(rng, annOf2, bobOf2))
		case 6:
			s.command(oneOf(rng, []string{"SET", name, "foreign"}, []string{"HSET", name, "foreign", "1"})...)
		case 7, 8, 9: // free, with a fence counter that may be ahead of the clock
			s.command("SET", "{"+name+"}:lk-fence", fmt.Sprint(frozenMicros+oneOf(rng, -1, 0, 2*time.Hour.Microseconds())))
		}
	}
	s.command("SET", "now", strconv.Itoa(frozenSeconds))
}

func encodeAcquire(a lockproto.Acquire) lockproto.Request { return a.Encode(scripts) }

func encodeRelease(a lockproto.Acquire) lockproto.Request {
	return lockproto.Release{Keys: a.Keys, Owner: a.Owner}.Encode(scripts)
}

func (s *frozenServer) acquireOne(a lockproto.Acquire) any { return s.send(encodeAcquire(a)) }

func (s *frozenServer) releaseOne(a lockproto.Acquire) any { return s.send(encodeRelease(a)) }

func (s *frozenServer) renewOne(a lockproto.Acquire) any {
	return s.renewAll([]lockproto.Acquire{a})[0]
}

func (s *frozenServer) acquireFence(a lockproto.Acquire) any {
	return must(lockproto.ReadAcquire(s.acquireOne(a), a.Keys)).Fence
}

func encodeEach(calls []lockproto.Acquire, encode func(lockproto.Acquire) lockproto.Request) (keys []string, args [][]string) {
	for _, call := range calls {
		r := encode(call)
		keys = append(keys, r.Keys...)
		args = append(args, r.Args)
	}
	return keys, args
}

func (s *frozenServer) acquireBatch(calls []lockproto.Acquire) []any {
	keys, args := encodeEach(calls, encodeAcquire)
	return s.send(lockproto.Request{Script: scripts.AcquireBatch, Keys: keys, Args: lockproto.PackAcquires(args)}).([]any)
}

func (s *frozenServer) releaseBatch(calls []lockproto.Acquire) []any {
	keys, args := encodeEach(calls, encodeRelease)
	return s.send(lockproto.Request{Script: scripts.ReleaseBatch, Keys: keys, Args: lockproto.PackReleases(args)}).([]any)
}

func (s *frozenServer) acquireAll(calls []lockproto.Acquire) []any {
	all := lockproto.AcquireAll{Count: len(calls), NotAfter: calls[0].NotAfter, Lock: func(i int) lockproto.Acquire { return calls[i] }}
	reply := lockproto.ReadAcquireAll(s.send(all.Encode(scripts)), len(calls))
	fences := make([]any, len(calls))
	if reply.IsGranted {
		for i := range fences {
			fences[i] = reply.Grant(i).Fence
		}
	}
	return fences
}

func (s *frozenServer) releaseAll(calls []lockproto.Acquire) []any {
	all := lockproto.ReleaseAll{Count: len(calls), Lock: func(i int) (*lockproto.Keys, string) { return calls[i].Keys, calls[i].Owner }}
	reply := must(lockproto.ReadReleaseAll(s.send(all.Encode()), len(calls)))
	replies := make([]any, len(calls))
	for i := range replies {
		if reply.IsReleased(i) {
			replies[i] = 1
		}
	}
	return replies
}

func (s *frozenServer) renewAll(calls []lockproto.Acquire) (outcomes []any) {
	var renew lockproto.Renew
	for _, call := range calls {
		renew.Add(lockproto.Hold{Keys: call.Keys, Owner: call.Owner}, call.TTL)
	}
	for _, outcome := range must(lockproto.ReadRenew(s.send(renew.Encode()), len(calls))) {
		outcomes = append(outcomes, outcome)
	}
	return outcomes
}
