-- touch: mark keys without a change, to flush them again.
-- flags:
-- KEYS:    1 dirty  2 versions  3 clock  4 digests  5.. data keys
-- ARGV:    for each key: 'U' marks it if it exists, 'D' marks it as deleted if it does not; 'u' marks it in any case; 'd' too,
--          as deleted if it does not exist. For keys on other servers of a cluster, instead of data keys: each key, 1 if it
--          exists or 0, and then the same
-- Returns: how many were marked
-- Keeps:   an existing mark keeps its version, so a recorded delete does not become a new value. It is in dirty afterwards,
--          wherever it was put aside. A new version begins with 0, see remark.lua.
-- include: remark.lua
local function touch(key, there, op)
  local fits = op == 'u' or op == 'd' or there == (op == 'U')
  if op == 'd' and there then
    op = 'u'
  end
  local mark = redis.call('HGET', KEYS[2], key)
  if mark then
    redis.call('ZADD', KEYS[1], 'NX', string.match(mark, '^%d+') or 0, key)
  elseif fits and not redis.call('ZSCORE', KEYS[1], key) then
    remark(key, '0' .. string.upper(op))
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
return finish()
