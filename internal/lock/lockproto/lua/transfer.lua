-- transfer: give a lease of any kind a new fencing token, owner and TTL.
-- flags:
--
-- It has four uses. A ticket is an owner token that starts with 'ticket.'.
--   * Pass: from a holder to a ticket.
--   * Adopt: from a ticket to a holder.
--   * Restore: back to the ticket, after a failed adoption.
--   * RaiseFence on a shared lease: from a holder to itself. Only the fencing token changes.
--
-- Guarantees: the lock is never free in between, the lease keeps its slot, and retries are safe.
-- Replies (now is the server time in microseconds):
--   {'slot', fence, now, slot}     the new owner has the lease
--   0                              neither owner has it
--   1, or {now}                    instead of these two for a restore: restored, or nothing to restore
--   {'paused', '', pauseMs, now}   a ticket can't be adopted yet, because it may have been adopted on a former primary
--   {'late', now}                  the deadline has passed
local keys = { -- those of acquire_shared.lua, even for a mutex; the wait queue isn't used
  lock = KEYS[1], -- see lease.lua
  counter = KEYS[2], -- see fence.lua
  expiries = KEYS[5], -- see lease.lua
  holders = KEYS[6], -- see lease.lua
}
local pauseKey       = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local newOwnerPrefix = ARGV[1] -- 'lk1:OWNER:'
local ttlMs          = ARGV[2]
local label          = ARGV[3]
local deadline       = ARGV[4] -- server time after which this request must not run, or '0' for none
local oldOwnerPrefix = ARGV[5] -- 'lk1:OWNER:'
local aboveFence     = ARGV[6] -- the new fencing token must exceed this one
local isRestore      = ARGV[7] == 'restore'

-- include: now.lua
if deadline ~= '0' and tonumber(now) > tonumber(deadline) then
  return {'late', now}
end

-- include: pause_check.lua

-- include: read.lua
-- include: fence.lua
-- include: lease.lua
-- include: group.lua

local lock = loadAndPruneLock(keys, now)
local newOwner, oldOwner = string.sub(newOwnerPrefix, 5, -2), string.sub(oldOwnerPrefix, 5, -2)
local isSameOwner = newOwner == oldOwner

-- A restored ticket keeps its original expiry, if its name has one: 'ticket.EXPIRY_...'.
local ticketExpiryMs = isRestore and string.match(newOwner, '^ticket%.(%d+)_')
if ticketExpiryMs then
  ttlMs = string.format('%.0f', math.max(ticketExpiryMs - lock.nowMs, 1))
end

-- Look for the new owner first: after the transfer, a delayed request may have given the old owner another slot.
local lease = findLease(keys, lock.nowMs, lock.value, newOwner) or findLease(keys, lock.nowMs, lock.value, oldOwner)
local slot, oldFence, sinceAndLabel = string.match(lease and lease.record or '', '^(%d+):(%d+):(.*)$')
if not slot then
  return isRestore and {now} or 0
end
if lease.owner ~= oldOwner then -- already transferred
  if isRestore then
    return {now}
  end
  extendLease(keys, lock.nowMs, lock.value, lease, ttlMs)
  return {'slot', oldFence, now, tonumber(slot)}
end
if pauseMs and string.sub(oldOwner, 1, 7) == 'ticket.' then
  return {'paused', '', pauseMs, now}
end

-- Issue the new token. A sole holder ignores the counter, which returns the tokens that it reserved but didn't use.
local isInGroup = lease.expiryMs ~= nil
lock.lastFence = math.max(isInGroup and readCounter(keys.counter) or 0, tonumber(oldFence), tonumber(aboveFence))
local fence = issueFence(lock)
local fenceSinceLabel = fence .. ':' .. (isSameOwner and sinceAndLabel or now .. ':' .. label)

if isInGroup and isSameOwner then
  local lockTtlMs = writeGroup(lock)
  writeGroupLease(keys, newOwner, slot .. ':' .. fenceSinceLabel, lease.expiryMs, lockTtlMs)
elseif isInGroup then
  redis.call('HDEL', keys.holders, oldOwner)
  redis.call('ZREM', keys.expiries, oldOwner)
  local expiryMs = lock.nowMs + ttlMs
  local lockTtlMs = writeGroup(lock, expiryMs)
  writeGroupLease(keys, newOwner, slot .. ':' .. fenceSinceLabel, expiryMs, lockTtlMs)
elseif isSameOwner then
  redis.call('SET', keys.lock, newOwnerPrefix .. fenceSinceLabel, 'KEEPTTL')
else
  redis.call('SET', keys.lock, newOwnerPrefix .. fenceSinceLabel, 'PX', ttlMs)
end
return isRestore and 1 or {'slot', fence, now, tonumber(slot)}
