-- listed: move members out of a set in which the application lists its changes, by way of a hash in the slot of that set.
-- flags:   allow-oom
-- KEYS:    1 listed  2 the set
-- ARGV:    1 'stage'  2 a token  3 the number of members  4.. the members, and then the keys that they stand for
--          or 1 'find'  2.. for each key three members that can stand for it, the key itself first
-- Returns: for find, 1 for each key that is listed or staged, or 0
-- Keeps:   a changed key is always listed, staged or marked. It leaves the hash by pick, and only with the token of the
--          worker that has marked it since.
local found = {}
if ARGV[1] == 'stage' then
  local lastMember = 3 + tonumber(ARGV[3])
  redis.call('HDEL', KEYS[1], '') -- a full Redis 6.2 allows this write, and then all others of the script
  for i = lastMember + 1, #ARGV do
    redis.call('HSET', KEYS[1], ARGV[i], ARGV[2])
  end
  redis.call('SREM', KEYS[2], unpack(ARGV, 4, lastMember))
else
  for i = 2, #ARGV, 3 do
    local count = redis.call('HEXISTS', KEYS[1], ARGV[i])
    for n = i, i + 2 do
      count = count + redis.call('SISMEMBER', KEYS[2], ARGV[n])
    end
    found[#found + 1] = math.min(1, count)
  end
end
return found
