-- written: store the digests of the values that a worker has written or parked, before ack.lua removes their marks.
-- flags:   allow-oom
--
-- Guarantees:
--   * If a scan saw another value while the key was dirty, the key gets a new version, so it stays dirty.
--   * A request with a stale epoch changes nothing. A key whose version has changed since it was read is skipped.
-- Reply: the number of keys that got a new version.
-- Keys: the first three hold the marks (marks.lua), digestsKey is one mapping's digests hash (digest_format.lua), and
-- epochKey holds the active worker's epoch.
local dirtyKey, versionsKey, clockKey, digestsKey, epochKey = KEYS[1], KEYS[2], KEYS[3], KEYS[4], KEYS[5]
local workerEpoch = ARGV[1] -- '0' for a load, which is always accepted
-- The remaining ARGV are triples: a data key, the version that was read ('' if it had no mark), and the digest of the
-- written value. A missing key has DIGEST_GONE if its rows were deleted, or else DIGEST_KEPT.
local FIRST_DIGEST = 2

if workerEpoch ~= '0' and redis.call('GET', epochKey) ~= workerEpoch then
  return 0
end

-- include: marks.lua
-- include: digest_format.lua

local marker = newMarker(dirtyKey, versionsKey, clockKey)
for i = FIRST_DIGEST, #ARGV, 3 do
  local key, versionRead, written = ARGV[i], ARGV[i + 1], string.match(ARGV[i + 2], SERVER_DIGEST_PATTERN)
  local version = redis.call('HGET', versionsKey, key)
  if (version or '') == versionRead then
    local stored = redis.call('HGET', digestsKey, key)
    -- A scan (digest.lua) can't tell which value of a dirty key is being written, so it leaves the comparison to us.
    local scanSawOtherValue = stored and string.sub(stored, 1, 1) == UNCONFIRMED and stored ~= UNCONFIRMED .. written
    if scanSawOtherValue then
      renewMark(marker, key, version)
      -- Either value may be the current one. Keep a placeholder, so that a scan still notices if the key disappears.
      redis.call('HSET', digestsKey, key, DIGEST_KEPT)
    elseif written == DIGEST_GONE then
      redis.call('HDEL', digestsKey, key)
    elseif stored ~= written and (stored or written ~= DIGEST_KEPT) then -- don't start tracking a missing key
      redis.call('HSET', digestsKey, key, written)
    end
  end
end
saveClock(marker)
return marker.marked
