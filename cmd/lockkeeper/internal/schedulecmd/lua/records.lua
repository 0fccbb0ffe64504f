-- records: read, replace or delete the records of a crontab's jobs.
-- flags:   allow-oom
-- KEYS:    1 records  2 for 'delete', the job lists of the schedule
-- ARGV:    1 'read', 'write' or 'delete'  2 the digest of the records that the caller knows, or ''
--          3 life of the key in ms, or '' for a caller that only reads  4 the new digest  5 the new records as JSON
-- Returns: {}              the caller knew the records, and its request is done
--          {digest, JSON}  Redis has these records instead; both are '' if it has none
-- Keeps:   only a caller that knows the present records replaces them. A reader needs no right to write.
if ARGV[1] == 'delete' then
  redis.call('DEL', unpack(KEYS))
  return {}
end
local digest = redis.call('HGET', KEYS[1], 'digest') or ''
if digest ~= ARGV[2] then
  return {digest, redis.call('HGET', KEYS[1], 'jobs') or ''}
end
if ARGV[1] == 'write' then
  redis.call('HSET', KEYS[1], 'digest', ARGV[4], 'jobs', ARGV[5])
end
if ARGV[3] ~= '' then
  redis.call('PEXPIRE', KEYS[1], ARGV[3])
end
return {}
