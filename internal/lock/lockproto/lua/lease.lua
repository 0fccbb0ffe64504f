-- How leases are stored, for all kinds of lock.
--
-- The owner token of a semaphore or shared lock ends in '~LIMIT'. That owner is admitted while the lock has fewer than
-- LIMIT holders, and none of them is exclusive. A reader has '~0', which stands for 10000.
--
-- A sole holder has slot 0, and is stored like a mutex: 'lk1:OWNER:FENCE:SINCE:LABEL'. FENCE is its fencing token,
-- SINCE the time of the grant, and LABEL describes the holder to operators.
--
-- A second holder turns the lock into a group, which lasts until its last holder leaves. In these formats, capitals are
-- placeholders and the rest is literal:
--   keys.lock       'lk1:*~LIMIT:FENCE:SINCE:several holders SLOTS EXPIRY'
--     LIMIT           that of the most recently admitted holder
--     FENCE:SINCE     the group's ID: its own fencing token and creation time
--     SLOTS           one character per slot, such as '101' if slots 0 and 2 are in use
--     EXPIRY          that of the longest lease; the key expires then
--   keys.expiries   sorted set '...:lk-ends:lk-line': owner tokens, scored by their lease's EXPIRY
--   keys.holders    hash '...:lk-line:lk-places': owner token -> 'EXPIRY:SLOT:FENCE:SINCE:LABEL'
--
-- Both names end like the wait queue's keys, so they aren't listed as locks.
--
-- EXPIRY is a server time in milliseconds, and SINCE in microseconds. keys.expiries and keys.holders only count while
-- the lock is a group. They outlive it by 101 s when written, so that the fast path of acquire_shared.lua only has to
-- extend them once in 100 s.

-- findLease returns an owner's lease, or nil if it has none or it has expired. value is that of the lock key.
--   lease.owner
--   lease.record     'SLOT:FENCE:SINCE:LABEL'
--   lease.expiryMs   nil for a sole holder, whose lease expires with the lock key
local function findLease(keys, nowMs, value, owner)
  if not value then
    return nil
  end
  local ownerPrefix = 'lk1:' .. owner .. ':'
  if string.sub(value, 1, #ownerPrefix) == ownerPrefix then
    return {owner = owner, record = '0:' .. string.sub(value, #ownerPrefix + 1)}
  end
  local isGroup = string.sub(value, 1, 5) == 'lk1:*'
  if isGroup and string.find(owner, '~', 1, true) and redis.call('ZRANK', keys.expiries, owner) then
    local expiry, record = string.match(redis.call('HGET', keys.holders, owner) or '', '^(%d+):(.*)$')
    local expiryMs = expiry and tonumber(expiry)
    if expiryMs and expiryMs >= nowMs then
      return {owner = owner, record = record, expiryMs = expiryMs}
    end
  end
  return nil
end

-- writeGroupLease stores the lease of a holder in a group. lockTtlMs is the remaining TTL of the lock key.
local function writeGroupLease(keys, owner, record, expiryMs, lockTtlMs)
  local EXTRA_TTL_MS = 101000
  local expiry, ttlMs = string.format('%.0f', expiryMs), string.format('%.0f', lockTtlMs + EXTRA_TTL_MS)
  redis.call('ZADD', keys.expiries, expiry, owner)
  redis.call('PEXPIRE', keys.expiries, ttlMs)
  redis.call('HSET', keys.holders, owner, expiry .. ':' .. record)
  redis.call('PEXPIRE', keys.holders, ttlMs)
end

-- extendLease makes a lease last at least ttlMs, and returns the lock's new value. It writes even if the lease is long
-- enough, because a WAIT after the script needs a write to wait for.
local function extendLease(keys, nowMs, value, lease, ttlMs)
  if not lease.expiryMs then
    redis.call('PEXPIRE', keys.lock, string.format('%.0f', math.max(redis.call('PTTL', keys.lock), tonumber(ttlMs))))
    return value
  end
  local beforeExpiry, oldLockExpiry = string.match(value, '^(.* )(%d+)$')
  local minExpiryMs = nowMs + ttlMs
  local lockExpiryMs = math.max(tonumber(oldLockExpiry), minExpiryMs)
  local lockTtlMs = lockExpiryMs - nowMs
  local newValue = beforeExpiry .. string.format('%.0f', lockExpiryMs)
  -- PEXPIRE comes first: out of memory, Redis 6.2 only allows SET after another write.
  redis.call('PEXPIRE', keys.lock, string.format('%.0f', lockTtlMs))
  redis.call('SET', keys.lock, newValue, 'KEEPTTL')
  writeGroupLease(keys, lease.owner, lease.record, math.max(lease.expiryMs, minExpiryMs), lockTtlMs)
  return newValue
end
