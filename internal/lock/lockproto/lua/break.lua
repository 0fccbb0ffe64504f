-- break: force-release a lock if it has the given fencing token, and hand it to the next waiter.
-- flags: allow-oom
--
-- Guarantees: a foreign lock is never deleted.
-- Replies (now is the server time in microseconds):
--   1                     released
--   {value, ttlMs, now}   the token doesn't match; value is nil for a free lock, and '' if the key isn't a string
local lockKey       = KEYS[1] -- 'lk1:OWNER:FENCE:SINCE:LABEL'
local counterKey    = KEYS[2] -- see fence.lua
local queueKey      = KEYS[3] -- see queue.lua
local waitersKey    = KEYS[4] -- see queue.lua
local pauseKey      = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local expectedFence = ARGV[1]

local value = redis.pcall('GET', lockKey)
-- include: now.lua
if type(value) == 'table' then
  if string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
    return value
  end
  value = '' -- a foreign lock
end
if not value or string.match(value, '^lk1:[^:]+:([1-9]%d*):[1-9]%d*:') ~= expectedFence then
  return {value, redis.call('PTTL', lockKey), now}
end

-- include: pause_check.lua

-- include: read.lua
-- include: fence.lua
-- include: queue.lua
-- include: handoff.lua
local keys = {lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey}

-- The holder may have used any of its reserved tokens, so the next one must exceed the counter too.
local previousFence = math.max(readCounter(counterKey), tonumber(expectedFence))
local grant = not pauseMs and handOff(keys, now, previousFence)
if not grant then
  redis.call('DEL', lockKey) -- first: out of memory, Redis 6.2 only allows SET after another write
  writeCounter(counterKey, previousFence, now)
end
return 1
