-- expire: set the remaining TTL of a mutex whose holder is exiting without releasing it.
-- flags:   allow-oom
--
-- Unlike a renewal, this can shorten the TTL, so the caller must have stopped relying on its lease.
--
-- Reply: 1, or 0 if the caller doesn't hold the lock.
local lockKey = KEYS[1]     -- 'lk1:OWNER:FENCE:SINCE:LABEL'
local ownerPrefix = ARGV[1] -- 'lk1:OWNER:'
local ttlMs = ARGV[2]

local value = redis.call('GET', lockKey)
if value and string.sub(value, 1, #ownerPrefix) == ownerPrefix then
  return redis.call('PEXPIRE', lockKey, ttlMs)
end
return 0
