-- intake: give versions to the keys that an application has put into changed or deleted, in its own transaction.
-- flags:   allow-oom
-- KEYS:    1 dirty  2 versions  3 clock  4 changed  5 deleted
-- ARGV:    1 how many keys; changed gives half as many even if deleted has given all
-- Returns: how many keys were marked
-- Keeps:   a key leaves its set and is marked in one step. A key that exists has a new value, whichever set it was in. A
--          missing key is deleted only if it was in deleted, or was marked as deleted before.
local t = redis.call('TIME')
local us = tonumber(t[1]) * 1000000 + tonumber(t[2])
local last = tonumber(redis.call('GET', KEYS[3]) or 0) or 0
local function mark(key, op)
  last = math.max(us, last + 1)
  local version = string.format('%.0f', last)
  redis.call('HSET', KEYS[2], key, version .. op)
  redis.call('ZADD', KEYS[1], 'NX', version, key)
end
-- operation returns D for a key that was deleted, and is not just missing. Some servers refuse to look at a key that is not
-- in KEYS. Then DU leaves it to the worker to find out whether the key exists; released versions read that as U.
local function operation(key, said)
  if not said and not string.find(redis.call('HGET', KEYS[2], key) or '', 'D') then
    return 'U'
  end
  local exists = redis.pcall('EXISTS', key)
  return (exists == 1 and 'U') or (exists == 0 and 'D') or 'DU'
end
local deleted = redis.call('SPOP', KEYS[5], ARGV[1])
for i = 1, #deleted do
  redis.call('SREM', KEYS[4], deleted[i])
  mark(deleted[i], operation(deleted[i], true))
end
local changed = redis.call('SPOP', KEYS[4], math.max(ARGV[1] - #deleted, math.ceil(ARGV[1] / 2)))
for i = 1, #changed do
  local said = redis.call('SREM', KEYS[5], changed[i]) == 1
  mark(changed[i], operation(changed[i], said))
end
if #deleted + #changed > 0 then
  redis.call('SET', KEYS[3], string.format('%.0f', last))
end
return #deleted + #changed
