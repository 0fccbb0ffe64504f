-- touch: replicate a write that has no lasting effect, because WAIT only covers the writes of its own connection.
-- flags:   allow-oom
--
-- Reply: 1
local unusedKey = KEYS[1]

-- Redis 6 has no allow-oom flag. When it is out of memory, it still allows HDEL, and then the script's later writes.
redis.pcall('HDEL', unusedKey, '')

if redis.call('SET', unusedKey, '', 'NX', 'PX', 1) then
  redis.call('DEL', unusedKey)
end
return 1
