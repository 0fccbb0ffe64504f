-- recorded: read the most recent entries of the action log, which record.lua writes.
-- flags:   no-writes
--
-- Reply: {'TIME_US JSON', ...}, oldest first.
local logKey = KEYS[1]
local count = ARGV[1]

return redis.call('ZRANGE', logKey, -count, -1)
