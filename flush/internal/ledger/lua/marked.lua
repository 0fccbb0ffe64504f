-- marked: report whether data keys exist, are dirty or are parked.
-- flags:   no-writes
--
-- Reply: for each data key, 1 if it exists or else 0, plus the KEY_ flags that apply.
local dirtyKey, versionsKey, parkedKey, changedKey, deletedKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local FIRST_LOCAL_KEY = 6 -- the remaining KEYS are data keys
-- Data keys in other hash slots are passed in ARGV instead, as pairs: the key, and '1' if it exists or else '0'.

local KEY_MARKED, KEY_PARKED = 2, 4

-- include: existence.lua

local dataKeys = {unpack(KEYS, FIRST_LOCAL_KEY)}
local states = checkExistence(dataKeys)
for i = 1, #ARGV, 2 do
  dataKeys[#dataKeys + 1] = ARGV[i]
  states[#states + 1] = tonumber(ARGV[i + 1])
end

local versions = redis.call('HMGET', versionsKey, unpack(dataKeys))
local parked = redis.call('HMGET', parkedKey, unpack(dataKeys))

-- These sets need a command for each key, but they are usually empty.
local hasDirty = redis.call('EXISTS', dirtyKey) == 1
local hasChanged = redis.call('EXISTS', changedKey) == 1
local hasDeleted = redis.call('EXISTS', deletedKey) == 1

for i, key in ipairs(dataKeys) do
  local isMarked = versions[i] -- includes waiting marks
    or hasDirty and redis.call('ZSCORE', dirtyKey, key) -- marked without a version
    or hasChanged and redis.call('SISMEMBER', changedKey, key) == 1
    or hasDeleted and redis.call('SISMEMBER', deletedKey, key) == 1
  if isMarked then
    states[i] = states[i] + KEY_MARKED
  end
  if parked[i] then
    states[i] = states[i] + KEY_PARKED
  end
end
return states
