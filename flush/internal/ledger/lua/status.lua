-- status: read a job's backlog, its control hash and its workers' reports.
-- flags:   no-writes
--
-- Reply: see the last statement.
local dirtyKey, parkedKey, epochKey, changedKey, deletedKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local controlKey, membersKey, versionsKey = KEYS[6], KEYS[7], KEYS[8]
local FIRST_WAIT_SET = 9 -- the remaining KEYS are the wait sets

-- include: time.lua

-- readOldestUs returns the time of a set's oldest mark. An empty set gives false, because nil would truncate the reply.
local function readOldestUs(setKey)
  return redis.call('ZRANGE', setKey, 0, 0, 'WITHSCORES')[2] or false
end

local nowUs = readTimeUs()
local waitSets = {}
for i = FIRST_WAIT_SET, #KEYS do
  waitSets[#waitSets + 1] = redis.call('ZCARD', KEYS[i])
  waitSets[#waitSets + 1] = readOldestUs(KEYS[i])
end
return {
  nowUs,
  redis.call('ZCARD', dirtyKey),
  readOldestUs(dirtyKey),
  redis.call('HLEN', parkedKey),
  redis.call('GET', epochKey),
  redis.call('SCARD', changedKey) + redis.call('SCARD', deletedKey), -- keys that intake.lua has yet to mark
  redis.call('HGETALL', controlKey),
  redis.call('HGETALL', membersKey), -- see member.lua
  waitSets, -- {size, time of the oldest mark, ...}
  redis.call('HLEN', versionsKey),
}
