-- state: read the values and TTLs of locks.
-- flags: no-writes
--
-- Replies: {now, value, ttlMs, value, ttlMs, ...}
--   now     the server time in microseconds
--   value   the first 1024 bytes; nil for a free lock, and '' if the key isn't a string
local lockKeys = KEYS -- on a cluster, all are in one hash slot

-- include: value.lua

local useGetRange = mayUseGetRange(lockKeys[1])
-- include: now.lua
local reply = {now}
for i, lockKey in ipairs(lockKeys) do
  local value = readTruncated(redis.pcall, lockKey, useGetRange)
  local ttlMs = redis.call('PTTL', lockKey)
  if type(value) == 'table' then
    if string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
      return value
    end
    value = ''
  end
  local exists = ttlMs ~= -2
  reply[2 * i] = exists and value
  reply[2 * i + 1] = ttlMs
end
return reply
