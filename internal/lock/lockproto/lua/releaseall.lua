-- releaseall: release those locks of a multi-lock that have no other holder and no waiters.
-- flags: allow-oom
--
-- Guarantees: only these owners' locks are deleted. The only write comes last, so an error deletes nothing.
-- Replies: 1 if all were released. Otherwise, a list with 1 (released) or 0 for each lock. After a 0, the client must
-- run release.lua or release_shared.lua.
local KEYS, redis = KEYS, redis -- locals are faster than globals

local count = #KEYS / 2 -- KEYS has all locks, and then their wait queues
local ownerPrefixes = ARGV -- 'lk1:OWNER:' for each lock; the last one also applies to all remaining locks

local anyHasWaiters = redis.call('EXISTS', unpack(KEYS, count + 1)) > 0

-- The MGET permission is optional. Checking for it pays off with three or more locks.
local useMget = count > 2 and redis.acl_check_cmd and redis.acl_check_cmd('MGET', KEYS[1])
local values = useMget and redis.call('MGET', unpack(KEYS, 1, count))

local ownerPrefix
local ownedValue -- the last value that matched ownerPrefix; the values are often equal, which saves comparisons
local skipped -- the set of lock indexes that can't be released here; nil if there are none
for i = 1, count do
  if ownerPrefixes[i] then
    ownerPrefix = ownerPrefixes[i]
    ownedValue = nil
  end
  local value
  if values then
    value = values[i]
  else
    value = redis.pcall('GET', KEYS[i])
  end
  if value ~= ownedValue and type(value) == 'string' and string.sub(value, 1, #ownerPrefix) == ownerPrefix then
    ownedValue = value
  end
  if value ~= ownedValue or (anyHasWaiters and redis.call('EXISTS', KEYS[count + i]) == 1) then
    skipped = skipped or {}
    skipped[i] = true
  end
end
if not skipped then
  redis.call('DEL', unpack(KEYS, 1, count))
  return 1
end

local releasedKeys, results = {}, {}
for i = 1, count do
  results[i] = skipped[i] and 0 or 1
  if not skipped[i] then
    releasedKeys[#releasedKeys + 1] = KEYS[i]
  end
end
if #releasedKeys > 0 then
  redis.call('DEL', unpack(releasedKeys))
end
return results
