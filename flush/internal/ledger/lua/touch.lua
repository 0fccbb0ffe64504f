-- touch: mark data keys so that they are flushed again, although the application has reported no change.
-- flags:
--
--   Operation   If the key exists   If it is missing
--   U           mark an update      -
--   D           -                   mark a delete, and remove its digest
--   u (forced)  mark an update      mark an update
--   d (forced)  mark an update      mark a delete
--
-- Guarantee: an existing mark keeps its version, so a pending delete can't become an update. It returns to the dirty
-- set if it was waiting.
-- Reply: the number of new marks.
local dirtyKey, versionsKey, clockKey, digestsKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local FIRST_LOCAL_KEY = 5 -- the remaining KEYS are data keys, and ARGV has an operation for each
-- Data keys in other hash slots are passed in ARGV instead, as triples: the key, '1' if it exists or else '0', and the
-- operation.

-- include: marks.lua

local marker = newMarker(dirtyKey, versionsKey, clockKey)
local newVersions = {} -- by data key, because a request can name one twice
local deleted = {}

local function markKey(key, exists, operation)
  local isForced = operation == 'u' or operation == 'd'
  local needsKey = operation == 'U'
  local applies = isForced or exists == needsKey

  local version = newVersions[key] or redis.call('HGET', versionsKey, key)
  if version then
    local sinceUs = string.match(version, '^%d+') or 0
    redis.call('ZADD', dirtyKey, 'NX', sinceUs, key)
  elseif applies and not redis.call('ZSCORE', dirtyKey, key) then -- a key can be dirty without a version
    newVersions[key] = addMark(marker, key, BY_WORKER, exists and 'U' or string.upper(operation))
  end
  if applies and operation == 'D' then
    deleted[#deleted + 1] = key
  end
end

if #KEYS >= FIRST_LOCAL_KEY then
  for i = FIRST_LOCAL_KEY, #KEYS do
    markKey(KEYS[i], redis.call('EXISTS', KEYS[i]) == 1, ARGV[i - FIRST_LOCAL_KEY + 1])
  end
else
  for i = 1, #ARGV, 3 do
    markKey(ARGV[i], ARGV[i + 1] == '1', ARGV[i + 2])
  end
end
saveMarks(marker)
-- Remove the digests last. If marking fails, a scan can still find out that these keys are gone.
if #deleted > 0 then
  redis.call('HDEL', digestsKey, unpack(deleted))
end
return marker.marked
