-- resharekey: renew a shared lease one key at a time, while a migrating hash slot rejects multi-key requests.
-- flags: allow-oom
--
-- The client runs these steps in order. See lease.lua for the keys.
--   'find'      lock key       renews a sole holder, which needs no further step, or identifies the group
--   'ends'      expiries key   is written first, because other scripts use it to prune leases and set the lock's TTL
--   'holders'   holders key
--   'lock'      lock key       also checks that the keys still belong to the same group
--
-- Guarantees: those of renew_shared.lua, even if other scripts run between the steps.
-- Replies:
--   1                     the step succeeded
--   0                     the owner doesn't have this lease
--   {groupId, expiryMs}   'find' found a group; pass both values to the remaining steps
local key           = KEYS[1]
local step          = ARGV[1]
local leaseId       = ARGV[2] -- 'lk1:OWNER:SLOT:'
local ttlMs         = ARGV[3]
local foundGroupId  = ARGV[4] -- nil in 'find'
local foundExpiryMs = ARGV[5] -- nil in 'find'

local EXTRA_TTL_MS = 101000 -- as in lease.lua

-- extendKey makes the key last at least minTtlMs. It must come first: out of memory, Redis 6.2 only allows SET, HSET
-- and ZADD after another write.
local function extendKey(minTtlMs)
  redis.call('PEXPIRE', key, string.format('%.0f', math.max(redis.call('PTTL', key), minTtlMs)))
end

local time = redis.call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
local owner, recordPrefix = string.match(leaseId, '^lk1:([^:]*):(.*)$')
local expiryMs = tonumber(foundExpiryMs) or nowMs + ttlMs

if step == 'ends' then
  local rank = redis.call('ZRANK', key, owner) -- the documented ACL permissions don't include ZSCORE
  local oldExpiryMs = rank and tonumber(redis.call('ZRANGE', key, rank, rank, 'WITHSCORES')[2]) or 0
  if oldExpiryMs < nowMs then
    return 0
  end
  extendKey(expiryMs - nowMs + EXTRA_TTL_MS)
  redis.call('ZADD', key, string.format('%.0f', math.max(oldExpiryMs, expiryMs)), owner)
  return 1
end

if step == 'holders' then
  -- 'EXPIRY:SLOT:FENCE:SINCE:LABEL'
  local oldExpiry, record = string.match(redis.call('HGET', key, owner) or '', '^(%d+):(.*)$')
  if not oldExpiry or tonumber(oldExpiry) < nowMs or string.sub(record, 1, #recordPrefix) ~= recordPrefix then
    return 0
  end
  extendKey(expiryMs - nowMs + EXTRA_TTL_MS)
  redis.call('HSET', key, owner, string.format('%.0f', math.max(tonumber(oldExpiry), expiryMs)) .. ':' .. record)
  return 1
end

local reply = redis.pcall('GET', key)
if type(reply) == 'table' and string.sub(reply.err, 1, 9) ~= 'WRONGTYPE' then
  return reply
end
local value = type(reply) == 'string' and reply or ''
-- 'lk1:*~LIMIT:FENCE:SINCE:several holders SLOTS EXPIRY', where FENCE:SINCE is the group's ID
local beforeExpiry, groupId, oldExpiry = string.match(value, '^(lk1:%*~%d+:(%d+:%d+):several holders [01]* )(%d+)$')

if step == 'find' and groupId then
  return {groupId, string.format('%.0f', expiryMs)}
end
local isSoleHolder = recordPrefix == '0:' and string.sub(value, 1, #owner + 5) == 'lk1:' .. owner .. ':'
if step == 'find' and isSoleHolder then
  extendKey(expiryMs - nowMs)
  return 1
end
if step == 'lock' and groupId == foundGroupId then
  extendKey(expiryMs - nowMs)
  redis.call('SET', key, beforeExpiry .. string.format('%.0f', math.max(tonumber(oldExpiry), expiryMs)), 'KEEPTTL')
  return 1
end
return 0
