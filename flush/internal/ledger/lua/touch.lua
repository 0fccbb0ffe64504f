-- touch: mark keys without a change, to flush them again.
-- flags:
-- KEYS:    1 dirty  2 versions  3 clock  4 digests  5.. data keys
-- ARGV:    for each key: 'U' marks it if it exists, 'D' marks it as deleted if it does not; 'u' marks it in any case; 'd' too,
--          as deleted if it does not exist. For keys on other servers of a cluster, instead of data keys: each key, 1 if it
--          exists or 0, and then the same
-- Returns: how many were marked
-- Keeps:   an existing mark keeps its version, so a recorded delete does not become a new value. It is in dirty afterwards,
--          wherever it was put aside. A new version begins with 0, see remark.lua.
local t = redis.call('TIME')
local us = tonumber(t[1]) * 1000000 + tonumber(t[2])
local last = tonumber(redis.call('GET', KEYS[3]) or 0) or 0
local marked = 0
local function touch(key, there, op)
  local fits = op == 'u' or op == 'd' or there == (op == 'U')
  if op == 'd' and there then
    op = 'u'
  end
  local mark = redis.call('HGET', KEYS[2], key)
  if mark then
    redis.call('ZADD', KEYS[1], 'NX', string.match(mark, '^%d+') or 0, key)
  elseif fits and not redis.call('ZSCORE', KEYS[1], key) then
    last = math.max(us, last + 1)
    local version = string.format('%.0f', last)
    redis.call('HSET', KEYS[2], key, '0' .. version .. string.upper(op))
    redis.call('ZADD', KEYS[1], 'NX', version, key)
    marked = marked + 1
  end
  if op == 'D' and fits then
    redis.call('HDEL', KEYS[4], key)
  end
end
for i = 5, #KEYS do
  touch(KEYS[i], redis.call('EXISTS', KEYS[i]) == 1, ARGV[i - 4])
end
for i = 1, #KEYS == 4 and #ARGV or 0, 3 do
  touch(ARGV[i], ARGV[i + 1] == '1', ARGV[i + 2])
end
if marked > 0 then
  redis.call('SET', KEYS[3], string.format('%.0f', last))
end
return marked
