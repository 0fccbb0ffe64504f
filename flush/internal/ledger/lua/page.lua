-- page: the keys that have been dirty for longest, with their versions, and the requests of operators.
-- flags:   no-writes
-- KEYS:    1 dirty  2 versions  3 changed  4 deleted  5 parked  6 control  7.. where marks are put aside
-- ARGV:    1 how many of the first keys to leave out, because they are being written  2 how many to return
-- Returns: {us, members of changed and deleted, of parked, {members of each of 7..}, {control field, value, ...},
--          {key, ...}, {version or nil, ...}, how many more keys have a version than 1 has}; a version is nil for a key that
--          was marked without one
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
local idle = redis.call('EXISTS', KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5], unpack(KEYS, 7)) == 0
local aside = {}
for i = 7, #KEYS do
  aside[i - 6] = idle and 0 or redis.call('ZCARD', KEYS[i])
end
if idle then -- an idle worker asks each second, and some services charge for each command
  return {us, 0, 0, aside, redis.call('HGETALL', KEYS[6]), {}, {}, 0}
end
local keys = redis.call('ZRANGE', KEYS[1], ARGV[1], ARGV[1] + ARGV[2] - 1)
local versions = {}
if #keys > 0 then
  versions = redis.call('HMGET', KEYS[2], unpack(keys))
end
return {
  us,
  redis.call('SCARD', KEYS[3]) + redis.call('SCARD', KEYS[4]),
  redis.call('HLEN', KEYS[5]),
  aside,
  redis.call('HGETALL', KEYS[6]),
  keys,
  versions,
  redis.call('HLEN', KEYS[2]) - redis.call('ZCARD', KEYS[1])
}
