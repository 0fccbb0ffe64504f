-- remark: the part that the scripts share which give new versions. Their KEYS begin with 1 dirty  2 versions  3 clock.
local t = redis.call('TIME')
local us = tonumber(t[1]) * 1000000 + tonumber(t[2])
local last = tonumber(redis.call('GET', KEYS[3]) or 0) or 0
local marked = 0

-- A sorted set has two digests with | between them: with scores as Redis writes them since version 7.2, and as it did
-- before. This pattern takes the one of this server.
local ours = (redis.REDIS_VERSION_NUM or 0) >= 0x70200 and '^[^|]*' or '[^|]*$'

-- remark gives a key a new version, with the operation of a mark. Without a mark, the key has a new value. A version
-- begins with 0 as long as only workers have marked the key.
local function remark(key, mark, byApplication)
  last = math.max(us, last + 1)
  local version = string.format('%.0f', last)
  local origin = byApplication and '' or string.match(mark or '0', '^0?')
  redis.call('HSET', KEYS[2], key, origin .. version .. string.match(mark or 'U', '%D*$'))
  redis.call('ZADD', KEYS[1], 'NX', version, key)
  marked = marked + 1
end

-- finish stores the last version, and returns how many keys got a new one.
local function finish()
  if marked > 0 then
    redis.call('SET', KEYS[3], string.format('%.0f', last))
  end
  return marked
end
