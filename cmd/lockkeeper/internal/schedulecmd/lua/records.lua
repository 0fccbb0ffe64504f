-- records: read, replace or delete the records that keep a crontab's job names stable across edits.
-- flags:   allow-oom
--
-- A write is a compare-and-set on the records' digest. A read without a TTL needs no write permission.
--
-- Replies:
--   {}              done; for 'read' and 'write', the caller's digest was current
--   {DIGEST, JSON}  nothing changed, because Redis has these records instead; both are '' if it has none
--   JSON            for 'fingerprints'; '' if Redis has none
local recordsKey = KEYS[1] -- hash: jobs = the records as JSON, digest = their digest, fingerprints = see below
local keysToDelete = KEYS  -- for 'delete': recordsKey and the schedule's job lists

local action = ARGV[1]      -- 'read', 'write', 'delete' or 'fingerprints'
local knownDigest = ARGV[2] -- '' if the caller has no records
local ttlMs = ARGV[3]       -- '' leaves the TTL unchanged
local newDigest, newRecords = ARGV[4], ARGV[5]
local newFingerprints = ARGV[6] -- JSON that identifies the entries in the writer's version of the crontab

if action == 'delete' then
  redis.call('DEL', unpack(keysToDelete))
  return {}
end

if action == 'fingerprints' then
  return redis.call('HGET', recordsKey, 'fingerprints') or ''
end

local storedDigest = redis.call('HGET', recordsKey, 'digest') or ''
if storedDigest ~= knownDigest then
  return {storedDigest, redis.call('HGET', recordsKey, 'jobs') or ''}
end

if action == 'write' then
  redis.call('HSET', recordsKey, 'digest', newDigest, 'jobs', newRecords, 'fingerprints', newFingerprints)
end
if ttlMs ~= '' then
  redis.call('PEXPIRE', recordsKey, ttlMs)
end
return {}
