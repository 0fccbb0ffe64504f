-- Changing a lock that may have several holders. Requires read.lua and fence.lua. See lease.lua for the stored format.
--
-- The functions take a lock table, which loadAndPruneLock creates, and keep it up to date:
--   lock.keys          {lock, counter, queue, waiters, expiries, holders}
--   lock.now, nowMs    the server time in microseconds (a decimal string) and in milliseconds
--   lock.value         the lock key's value; false if it is free, and '' if it isn't a string
--   lock.group         {limit, id, slots} from that value; nil unless it is a group whose other keys exist
--   lock.soleHolder    the owner token of a shared owner that holds the lock alone, or nil
--   lock.holderCount   the number of shared holders
--   lock.lastFence     the highest fencing token used; nil if it has to be read from the counter
--
-- A slot is marked as used before its lease is written, and as free after its lease is deleted. A script that fails
-- midway can therefore leak a slot until the group ends, but never grants one twice.

-- expiryAtRank returns the expiry and owner of the lease that expires first (rank '0') or last ('-1'), or 0 if none.
local function expiryAtRank(keys, rank)
  local entry = redis.call('ZRANGE', keys.expiries, rank, rank, 'WITHSCORES')
  return tonumber(entry[2] or 0), entry[1]
end

-- withSlot returns SLOTS with one slot set to '0' or '1', and without trailing zeros.
local function withSlot(slots, slot, bit)
  return string.match(string.sub(slots, 1, slot) .. bit .. string.sub(slots, slot + 2), '^.*1') or ''
end

-- writeGroup stores lock.group in the lock key, and returns the key's TTL in milliseconds. The key expires with the
-- longest lease. If a lease is about to be added, newExpiryMs is its expiry.
local function writeGroup(lock, newExpiryMs)
  local group = lock.group
  local expiryMs = math.max(expiryAtRank(lock.keys, '-1'), newExpiryMs or 0)
  local ttlMs = math.max(expiryMs - lock.nowMs, 1)
  lock.value = 'lk1:*~' .. group.limit .. ':' .. group.id .. ':several holders ' .. group.slots
    .. string.format(' %.0f', expiryMs)
  redis.call('SET', lock.keys.lock, lock.value, 'PX', string.format('%.0f', ttlMs))
  return ttlMs
end

-- removeHolder deletes a lease from the group, and deletes the lock if that was the last one. Otherwise, lock.value
-- stays set, and the caller must call writeGroup to store the freed slot.
local function removeHolder(lock, owner)
  local keys = lock.keys
  local slot = string.match(redis.call('HGET', keys.holders, owner) or '', '^%d+:(%d+):') -- 'EXPIRY:SLOT:...'
  redis.call('HDEL', keys.holders, owner)
  redis.call('ZREM', keys.expiries, owner)
  if slot then
    lock.group.slots = withSlot(lock.group.slots, tonumber(slot), '0')
  end
  lock.holderCount = lock.holderCount - 1
  if lock.holderCount == 0 then
    redis.call('DEL', keys.lock, keys.expiries, keys.holders)
    lock.value = false
    lock.group = nil
  end
end

-- issueFence advances the counter, and returns the new fencing token as a decimal string.
local function issueFence(lock)
  local previousFence = lock.lastFence or readCounter(lock.keys.counter)
  lock.lastFence = math.max(previousFence + 1, tonumber(lock.now))
  return writeCounter(lock.keys.counter, lock.lastFence, lock.now)
end

-- loadAndPruneLock reads a lock, deletes up to 128 expired leases from its group, and returns the lock table.
local function loadAndPruneLock(keys, now)
  local MAX_PRUNED = 128
  local value = readOrEmpty('GET', keys.lock)
  local lock = {keys = keys, now = now, nowMs = tonumber(string.sub(now, 1, -4)), value = value, holderCount = 0}
  if not value then
    return lock
  end

  if string.sub(value, 5, 5) ~= '*' then -- not a group: 'lk1:OWNER:FENCE:SINCE:LABEL', or a foreign lock
    local sharedOwner, fence = string.match(value, '^lk1:([^:]*~%d+):(%d+):%d+:')
    if sharedOwner then
      lock.soleHolder = sharedOwner
      lock.holderCount = 1
      lock.lastFence = tonumber(fence) -- a shared owner uses none of the tokens that a handoff reserves
    end
    return lock
  end

  -- 'lk1:*~LIMIT:FENCE:SINCE:several holders SLOTS EXPIRY'
  local limit, id, slots = string.match(value, '^lk1:%*~(%d+):(%d+:%d+):several holders ([01]*) %d+$')
  if not slots or redis.call('EXISTS', keys.expiries, keys.holders) ~= 2 then
    return lock -- the holders are unknown, so nobody is admitted until the lock key expires
  end
  lock.group = {limit = limit, id = id, slots = slots}
  lock.holderCount = redis.call('ZCARD', keys.expiries)

  local isPruned = false
  for _ = 1, math.min(lock.holderCount, MAX_PRUNED) do
    local expiryMs, owner = expiryAtRank(keys, '0')
    if expiryMs >= lock.nowMs then
      break
    end
    removeHolder(lock, owner)
    isPruned = true
  end
  if isPruned and lock.value then
    writeGroup(lock)
  end
  return lock
end
