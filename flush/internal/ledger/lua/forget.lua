-- forget: remove the marks, parked records and digests of data keys that a load is about to overwrite.
-- flags:
--
-- Reply: 1
local versionsKey, parkedKey, digestsKey, changedKey, deletedKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local FIRST_MARK_SET = 6 -- the remaining KEYS are the dirty set and the wait sets
local dataKeys = ARGV

redis.call('HDEL', versionsKey, unpack(dataKeys))
redis.call('HDEL', parkedKey, unpack(dataKeys))
redis.call('HDEL', digestsKey, unpack(dataKeys))
redis.call('SREM', changedKey, unpack(dataKeys))
redis.call('SREM', deletedKey, unpack(dataKeys))
for i = FIRST_MARK_SET, #KEYS do
  redis.call('ZREM', KEYS[i], unpack(dataKeys))
end
return 1
