-- present: report whether Redis has a key, or one of its entries.
-- flags:   no-writes
-- KEYS:    1 data key
-- ARGV:    1 the field, member, position or ID of the entry; none for the whole key
-- Returns: 1 or 0
local key, name = KEYS[1], ARGV[1]
local kind = redis.call('TYPE', key)['ok']
if not name then
  return kind == 'none' and 0 or 1
elseif kind == 'hash' or kind == 'set' then
  return redis.call(kind == 'hash' and 'HEXISTS' or 'SISMEMBER', key, name)
elseif kind == 'zset' then
  return redis.call('ZSCORE', key, name) and 1 or 0
elseif kind == 'list' and tonumber(name) then
  return redis.call('LLEN', key) > tonumber(name) and 1 or 0
elseif kind == 'stream' and string.match(name, '^%d+-%d+$') then
  return #redis.call('XRANGE', key, name, name)
end
return 0
