-- heartbeats: read the latest heartbeats of a schedule's schedulers.
-- flags:   no-writes
--
-- Reply: {schedulerId, 'REPORTED_US JSON', ...}
local membersKey = KEYS[1]

return redis.call('HGETALL', membersKey)
