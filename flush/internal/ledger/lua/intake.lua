-- intake: mark the data keys that the application has added to the job's changed and deleted sets.
-- flags:   allow-oom
--
-- Guarantees:
--   * A key leaves both sets and gets its mark atomically.
--   * A key that exists is marked as updated, whichever set it was in.
--   * A missing key may just have expired. It is marked as deleted only if it was in the deleted set, or already had
--     such a mark.
-- Reply: the number of keys marked.
local dirtyKey, versionsKey, clockKey, changedKey, deletedKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local chunkSize = ARGV[1] -- about how many keys to mark

-- include: marks.lua

local function chooseOperation(key, wasInDeletedSet)
  if not wasInDeletedSet and not string.find(redis.call('HGET', versionsKey, key) or '', 'D') then
    return 'U'
  end
  local exists = redis.pcall('EXISTS', key)
  if exists == 1 then
    return 'U'
  elseif exists == 0 then
    return 'D'
  end
  -- Some servers deny access to a key that isn't in KEYS, so the worker has to check. Early releases read DU as U.
  return 'DU'
end

local marker = newMarker(dirtyKey, versionsKey, clockKey)
local deleted = redis.call('SPOP', deletedKey, chunkSize)
for _, key in ipairs(deleted) do
  redis.call('SREM', changedKey, key)
  addMark(marker, key, BY_APPLICATION, chooseOperation(key, true))
end

-- Updates get at least half a chunk, so that deletes can't starve them.
local changed = redis.call('SPOP', changedKey, math.max(chunkSize - #deleted, math.ceil(chunkSize / 2)))
for _, key in ipairs(changed) do
  local wasInDeletedSet = redis.call('SREM', deletedKey, key) == 1
  addMark(marker, key, BY_APPLICATION, chooseOperation(key, wasInDeletedSet))
end
saveMarks(marker)
return marker.marked
