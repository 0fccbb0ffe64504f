-- record: append an operator's action to the action log, and remove the oldest entries beyond its limit.
-- flags:
--
-- Reply: the entry's Unix time in microseconds.
local logKey = KEYS[1] -- sorted set of 'TIME_US JSON', scored by TIME_US
local actionJSON, maxEntries = ARGV[1], ARGV[2]

local time = redis.call('TIME')
local nowUs = time[1] .. string.sub('000000' .. time[2], -6)
redis.call('ZADD', logKey, nowUs, nowUs .. ' ' .. actionJSON)

local excess = redis.call('ZRANGE', logKey, 0, -maxEntries - 1)
if #excess > 0 then
  redis.call('ZREM', logKey, unpack(excess))
end
return nowUs
