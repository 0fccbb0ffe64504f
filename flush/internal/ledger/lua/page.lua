-- page: read the oldest marks, along with the job's state at that moment.
-- flags:   no-writes
--
-- Reply: see the last statement.
local marksKey = KEYS[1] -- the dirty set, or a wait set
local versionsKey, changedKey, deletedKey, parkedKey, controlKey = KEYS[2], KEYS[3], KEYS[4], KEYS[5], KEYS[6]
local waitSets = {unpack(KEYS, 7)}
local skip = ARGV[1] -- how many marks to skip, such as those that are being written
local count = ARGV[2]

-- include: time.lua

local nowUs = readTimeUs()

-- An idle worker calls this every second, and some providers bill per command, so rule out all work with one EXISTS.
local isIdle = redis.call('EXISTS', marksKey, versionsKey, changedKey, deletedKey, parkedKey, unpack(waitSets)) == 0
local waitSetSizes = {}
for i, setKey in ipairs(waitSets) do
  waitSetSizes[i] = isIdle and 0 or redis.call('ZCARD', setKey)
end
if isIdle then
  return {nowUs, 0, 0, waitSetSizes, redis.call('HGETALL', controlKey), {}, {}, 0}
end

local dataKeys = redis.call('ZRANGE', marksKey, skip, skip + count - 1)
local versions = {}
if #dataKeys > 0 then
  versions = redis.call('HMGET', versionsKey, unpack(dataKeys))
end
return {
  nowUs,
  redis.call('SCARD', changedKey) + redis.call('SCARD', deletedKey), -- keys that intake.lua has yet to mark
  redis.call('HLEN', parkedKey),
  waitSetSizes,
  redis.call('HGETALL', controlKey),
  dataKeys,
  versions, -- one per data key, or nil if it was marked without a version
  redis.call('HLEN', versionsKey) - redis.call('ZCARD', marksKey), -- marks outside this set
}
