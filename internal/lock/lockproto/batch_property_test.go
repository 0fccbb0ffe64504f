package lockproto_test

import (
	"fmt"
	"math/rand/v2"
	"strconv"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/lock/lockproto"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// From the same random state, a multi-lock script must produce the same replies and keys as one request per lock.
func TestBatchesAgreeWithSingleRequests(t *testing.T) {
	t.Parallel()
	type redis = *frozenServer
	for name, tt := range map[string]struct {
		draw    func(*rand.Rand) []lockproto.Acquire
		batched func(redis, []lockproto.Acquire) []any // a nil reply means that the script skipped the lock
		single  func(redis, lockproto.Acquire) any
	}{
		"acquire_batch": {draw: drawBatch, batched: redis.acquireBatch, single: redis.acquireOne},
		"release_batch": {draw: drawBatch, batched: redis.releaseBatch, single: redis.releaseOne},
		"acquireall":    {draw: drawMultiLock, batched: redis.acquireAll, single: redis.acquireFence},
		"releaseall":    {draw: drawMultiLock, batched: redis.releaseAll, single: redis.releaseOne},
		"renew":         {draw: drawMultiLock, batched: redis.renewAll, single: redis.renewOne},
		"renew_shared":  {draw: drawSlots, batched: redis.renewAll, single: redis.renewOne},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			s := &frozenServer{realRedis: startRedis(t), frozen: make(map[*script.Script]*script.Script)}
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

				require.Equal(t, batched, single, fmt.Sprint("seed ", seed))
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
  local hours = ttl < 0 and 'no TTL' or math.floor(ttl / 3600 + 0.5) .. 'h'
  lines[i] = key .. ' (' .. hours .. ') ' .. table.concat(items, ' ')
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
			Keys: mutex(lockNames[i]), Owner: oneOf(rng, ann, bob), TTL: oneOf(rng, hour, day),
			Label: oneOf(rng, "x", "y"), NotAfter: notAfter,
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

	position := oneOf(rng, "", queuePosition)
	for i := range calls {
		calls[i].TTL = calls[0].TTL
		calls[i].Label = calls[0].Label
		calls[i].Position = position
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
	*realRedis
	frozen map[*script.Script]*script.Script
}

func (s *frozenServer) send(r lockproto.Request) any {
	if s.frozen[r.Script] == nil {
		s.frozen[r.Script] = script.New(freezeTime + r.Script.Source())
	}
	r.Script = s.frozen[r.Script]
	return s.realRedis.send(r)
}

func (s *frozenServer) command(args ...string) { must(s.conn.Do(s.t.Context(), args...)) }

// reset puts each lock into a state that depends only on the seed.
func (s *frozenServer) reset(seed uint64) {
	rng := rand.New(rand.NewPCG(seed, 2))
	s.command("FLUSHDB")
	s.command("SET", "now", strconv.Itoa(frozenSeconds-1))

	ttl := lockproto.MillisOf(2 * time.Hour)
	for _, name := range lockNames {
		acquire := func(keys *lockproto.Keys, owners ...string) {
			for _, owner := range owners {
				s.acquireOne(lockproto.Acquire{Keys: keys, Owner: owner, TTL: ttl, Position: queuePosition})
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
			counter := frozenMicros + oneOf(rng, -1, 0, 2*time.Hour.Microseconds())
			s.command("SET", "{"+name+"}:lk-fence", fmt.Sprint(counter))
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

func encodeEach(calls []lockproto.Acquire, encode func(lockproto.Acquire) lockproto.Request) []lockproto.Request {
	var requests []lockproto.Request
	for _, call := range calls {
		requests = append(requests, encode(call))
	}
	return requests
}

func (s *frozenServer) acquireBatch(calls []lockproto.Acquire) []any {
	return s.send(batchOf(scripts.AcquireBatch, lockproto.PackAcquires, encodeEach(calls, encodeAcquire)...)).([]any)
}

func (s *frozenServer) releaseBatch(calls []lockproto.Acquire) []any {
	return s.send(batchOf(scripts.ReleaseBatch, lockproto.PackReleases, encodeEach(calls, encodeRelease)...)).([]any)
}

func (s *frozenServer) acquireAll(calls []lockproto.Acquire) []any {
	lock := func(i int) lockproto.Acquire { return calls[i] }
	all := lockproto.AcquireAll{Count: len(calls), NotAfter: calls[0].NotAfter, Lock: lock}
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
	lock := func(i int) (*lockproto.Keys, string) { return calls[i].Keys, calls[i].Owner }
	all := lockproto.ReleaseAll{Count: len(calls), Lock: lock}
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
