-- expire: set the remaining TTL of a mutex whose holder is exiting without releasing it.
-- flags:   allow-oom
--
-- Unlike a renewal, this can shorten the TTL, so the caller must have stopped relying on its lease. The owner token gets
-- the suffix '.exited', so that no renewal or trim changes the TTL afterward, and waiters know that the work is over.
--
-- Reply: 1, or 0 if the caller doesn't hold the lock.
local lockKey = KEYS[1] -- 'lk1:OWNER:FENCE:SINCE:LABEL'
local owner   = ARGV[1]
local ttlMs   = ARGV[2]

local holder, fenceSinceLabel = string.match(redis.call('GET', lockKey) or '', '^lk1:([^:]+):(.*)$')
local exited = owner .. '.exited'
if holder ~= owner and holder ~= exited then
  return 0
end
redis.call('PEXPIRE', lockKey, ttlMs) -- first: out of memory, Redis 6.2 only allows SET after another write
redis.call('SET', lockKey, 'lk1:' .. exited .. ':' .. fenceSinceLabel, 'PX', ttlMs)
return 1
