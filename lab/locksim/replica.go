package locksim

import (
	"context"
	"strconv"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A replica is another server's copy of the keys, without the last writes.
type replica struct {
	at   time.Time
	keys []any // the reply of dumpScript
}

// dumpScript returns for each key its TTL in ms and the command that creates it.
const dumpScript = `
local out = {}
for i, key in ipairs(redis.call('SCAN', 0)[2]) do
  local kind, ttl = redis.call('TYPE', key).ok, tostring(redis.call('PTTL', key))
  if kind == 'string' then
    out[i] = {ttl, 'SET', key, redis.call('GET', key)}
  elseif kind == 'hash' then
    out[i] = {ttl, 'HSET', key, unpack(redis.call('HGETALL', key))}
  else
    out[i] = {ttl, 'ZADD', key}
    for _, word in ipairs(redis.call('ZRANGE', key, 0, -1, 'WITHSCORES')) do
      table.insert(out[i], 4, word) -- reversed, so that each score comes before its member
    end
  end
end
return out`

// restoreScript creates a key. It takes the age of the copy in ms, and one item of dumpScript.
// It drops the keys of a FailoverPause, which have no TTL. That starts a pause, as a new server's id does.
const restoreScript = `
local left = ARGV[2] - ARGV[1]
if left > 0 then
  redis.call(unpack(ARGV, 3))
  redis.call('PEXPIRE', ARGV[4], left)
end`

// copy returns a replica with the server's current data.
func (s *server) copy() replica {
	s.mu.Lock()
	defer s.mu.Unlock()

	return replica{time.Now(), s.mustEval(dumpScript).([]any)}
}

// takeOver replaces the server's data with that of a replica.
func (s *server) takeOver(r replica) {
	s.mu.Lock()
	defer s.mu.Unlock()

	clear(s.known)
	s.memory.Flush()
	age := strconv.FormatInt(time.Since(r.at).Milliseconds(), 10)
	for _, key := range r.keys {
		s.mustEval(restoreScript, append([]string{age}, script.Texts(key)...)...)
	}
}

func (s *server) mustEval(source string, args ...string) any {
	reply, err := s.memory.Eval(context.Background(), source, nil, args)
	if err != nil {
		panic(err) // the memory has no reason to refuse
	}

	return reply
}
