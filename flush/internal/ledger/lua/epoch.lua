-- epoch: install the epoch of a new worker, which must be larger than any before.
-- flags:   allow-oom
-- KEYS:    1 epoch
-- ARGV:    1 epoch
-- Returns: 1        installed
--          epoch    Redis has this epoch, which is not smaller, or another value
-- Keeps:   no two workers have the same epoch, even if the database has started to count again.
local current = redis.call('GET', KEYS[1])
if current and (tonumber(current) or math.huge) >= tonumber(ARGV[1]) then
  return current
end
redis.call('SET', KEYS[1], ARGV[1])
return 1
