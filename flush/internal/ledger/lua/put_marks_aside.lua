-- hold: move marks that can't be flushed yet from the dirty set to a wait set, so that they don't block others.
-- flags:   allow-oom
--
-- Guarantees:
--   * Only the worker with the current epoch changes anything.
--   * A key that has changed since the worker read it stays in the dirty set.
--   * A mark keeps its version, and its score remains the time of the key's first unflushed change.
-- Replies:
--   count               the number of marks moved
--   {'fenced', epoch}   Redis has another epoch
local epochKey, dirtyKey, versionsKey, waitSetKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4]
local workerEpoch = ARGV[1]
-- The remaining ARGV are triples: a data key, the version that was read, and a time before which all of the key's
-- changes are flushed (or '0').
local FIRST_MARK = 2

local epoch = redis.call('GET', epochKey)
if epoch ~= workerEpoch then
  return {'fenced', epoch}
end

-- raiseScore raises the score of an existing member to at least minScore.
local function raiseScore(setKey, member, minScore)
  if tonumber(redis.call('ZSCORE', setKey, member) or minScore) < tonumber(minScore) then
    redis.call('ZADD', setKey, minScore, member)
  end
end

local moved = 0
for i = FIRST_MARK, #ARGV, 3 do
  local key, versionRead, flushedUntilUs = ARGV[i], ARGV[i + 1], ARGV[i + 2]
  if flushedUntilUs ~= '0' then
    raiseScore(dirtyKey, key, flushedUntilUs)
    raiseScore(waitSetKey, key, flushedUntilUs)
  end

  local sinceUs = redis.call('ZSCORE', dirtyKey, key)
  if sinceUs and (redis.call('HGET', versionsKey, key) or '') == versionRead then
    redis.call('ZADD', waitSetKey, 'NX', sinceUs, key) -- NX keeps the score of an older waiting mark
    redis.call('ZREM', dirtyKey, key)
    moved = moved + 1
  end
end
return moved
