-- pick: read or set fields of a hash, or remove those that have not changed since they were read.
-- flags:   allow-oom
-- KEYS:    1 hash
-- ARGV:    1 'get', 'set' or 'drop'  2.. fields; for set each with its value, for drop each with the value that was read
-- Returns: get: a value or nil for each; set: how many are new; drop: how many were removed
if ARGV[1] == 'get' then
  return redis.call('HMGET', KEYS[1], unpack(ARGV, 2))
elseif ARGV[1] == 'set' then
  return redis.call('HSET', KEYS[1], unpack(ARGV, 2))
end
local dropped = 0
for i = 2, #ARGV, 2 do
  if redis.call('HGET', KEYS[1], ARGV[i]) == ARGV[i + 1] then
    dropped = dropped + redis.call('HDEL', KEYS[1], ARGV[i])
  end
end
return dropped
