-- hold: put marks aside that can't be flushed now, so that they do not hold up others.
-- flags:   allow-oom
-- KEYS:    1 epoch  2 dirty  3 versions  4 where to put them
-- ARGV:    1 epoch of the worker  2.. the key, the version that was read, 0 or a time in us before which all changes
--          of the key are flushed
-- Returns: how many were put aside, or {'fenced', epoch}
-- Keeps:   the age of each mark, unless it is older than that time. A mark that has changed since it was read stays.
local epoch = redis.call('GET', KEYS[1])
if epoch ~= ARGV[1] then
  return {'fenced', epoch}
end

local function raise(set, key, us)
  if tonumber(redis.call('ZSCORE', set, key) or us) < tonumber(us) then
    redis.call('ZADD', set, us, key)
  end
end

local held = 0
for i = 2, #ARGV, 3 do
  if ARGV[i + 2] ~= '0' then
    raise(KEYS[2], ARGV[i], ARGV[i + 2])
    raise(KEYS[4], ARGV[i], ARGV[i + 2])
  end
  local since = redis.call('ZSCORE', KEYS[2], ARGV[i])
  if since and (redis.call('HGET', KEYS[3], ARGV[i]) or '') == ARGV[i + 1] then
    redis.call('ZADD', KEYS[4], 'NX', since, ARGV[i]) -- a mark that is there already is older
    redis.call('ZREM', KEYS[2], ARGV[i])
    held = held + 1
  end
end
return held
