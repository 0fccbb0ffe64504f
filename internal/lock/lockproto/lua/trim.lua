-- trim: shorten a lease of any kind that outlasts every TTL that its holder has requested.
-- flags: allow-oom
--
-- Redis stores absolute expiry times, so setting its clock back lengthens every lease, and renewals never shorten one.
--
-- Guarantees: the lease lasts at least ttlMs from now if it did before. Tickets and minimum holds have other owner
-- tokens, so they aren't affected.
-- Reply: 1 if the lease was shortened, or else 0.
local keys = {lock = KEYS[1], expiries = KEYS[2], holders = KEYS[3]} -- see lease.lua; a mutex repeats its lock key
local owner = ARGV[1]
local ttlMs = ARGV[2]

-- include: read.lua
-- include: fence.lua
-- include: lease.lua
-- include: group.lua

-- include: now.lua
local lock = loadAndPruneLock(keys, now)
local lease = findLease(keys, lock.nowMs, lock.value, owner)
if not lease then
  return 0
end

local lockTtlMs = redis.call('PTTL', keys.lock)
if not lease.expiryMs then
  return lockTtlMs > tonumber(ttlMs) and redis.call('PEXPIRE', keys.lock, ttlMs) or 0
end
if not lock.group or lease.expiryMs <= lock.nowMs + ttlMs then
  return 0
end
writeGroupLease(keys, owner, lease.record, lock.nowMs + ttlMs, lockTtlMs)
writeGroup(lock)
return 1
