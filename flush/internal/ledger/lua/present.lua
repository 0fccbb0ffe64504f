-- present: report whether a parked entry still exists.
-- flags:   no-writes
--
-- Reply: 1 or 0
local dataKey = KEYS[1]
local entry = ARGV[1] -- a field, member, list index or stream ID

local keyType = redis.call('TYPE', dataKey).ok
if keyType == 'hash' then
  return redis.call('HEXISTS', dataKey, entry)
elseif keyType == 'set' then
  return redis.call('SISMEMBER', dataKey, entry)
elseif keyType == 'zset' then
  return redis.call('ZSCORE', dataKey, entry) and 1 or 0
elseif keyType == 'list' and tonumber(entry) then
  return redis.call('LLEN', dataKey) > tonumber(entry) and 1 or 0
elseif keyType == 'stream' and string.match(entry, '^%d+-%d+$') then
  return #redis.call('XRANGE', dataKey, entry, entry)
end
return 0
