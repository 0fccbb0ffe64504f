-- ttl: read the time to live of a key.
-- flags:   no-writes
--
-- Reply: the TTL in milliseconds, or a negative number if the key has none or doesn't exist.
local key = KEYS[1]

return redis.call('PTTL', key)
