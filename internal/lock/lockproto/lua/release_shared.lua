-- unshare: release a semaphore or shared lock, or leave its wait queue. Then admit the waiters that there is room for.
-- flags: allow-oom
--
-- Guarantees:
--   * Only this owner's lease is released, and only once.
--   * The lock key doesn't outlive the remaining leases.
-- Replies:
--   1       released
--   {now}   the owner had no such lease; now is the server time in microseconds
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals
local sub = string.sub

local lockKey        = KEYS[1] -- see lease.lua
local counterKey     = KEYS[2] -- see fence.lua
local queueKey       = KEYS[3] -- see queue.lua
local waitersKey     = KEYS[4] -- see queue.lua
local expiriesKey    = KEYS[5] -- see lease.lua
local holdersKey     = KEYS[6] -- see lease.lua
local pauseKey       = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local ownerPrefix    = ARGV[1] -- 'lk1:OWNER:'; a waiter that leaves may also be exclusive
local rewriteCounter = ARGV[2] ~= '' -- a handoff has reserved fencing tokens, or the counter may expire soon
local expectedFence  = ARGV[3] -- optional: only release a lease that has this token

-- Fast path: nobody waits, and the counter is up to date.
local value = redis.pcall('GET', lockKey)
if value and not value.err and not rewriteCounter and not expectedFence and redis.call('EXISTS', queueKey) == 0 then
  local isGroup = sub(value, 1, 5) == 'lk1:*'
  if not isGroup and sub(value, 1, #ownerPrefix) == ownerPrefix then
    redis.call('DEL', lockKey)
    return 1
  end

  -- A group's value ends in ' holders SLOTS EXPIRY', and a holder's entry starts with 'EXPIRY:SLOT'.
  local owner = sub(ownerPrefix, 5, -2)
  local leaseExpiry, slot = string.match(isGroup and redis.call('HGET', holdersKey, owner) or '', '^(%d+):(%d+)')
  local lockExpiry = leaseExpiry and sub(value, -#leaseExpiry)
  local isLongestLease = leaseExpiry and leaseExpiry == lockExpiry
  local isValid = isLongestLease -- it can't have expired, because the lock key still exists
  if leaseExpiry and not isLongestLease then
    local time = redis.call('TIME')
    isValid = time[1] * 1000 + time[2] / 1000 < leaseExpiry + 1 -- a lease includes its last millisecond
  end

  if isValid then
    redis.call('HDEL', holdersKey, owner)
    redis.call('ZREM', expiriesKey, owner)
    if isLongestLease then
      lockExpiry = redis.call('ZRANGE', expiriesKey, '-1', '-1', 'WITHSCORES')[2]
    end
    if not lockExpiry then -- no holder is left
      redis.call('DEL', lockKey)
      return 1
    end
    local slotAt = string.find(value, ' holders ', 1, true) + #' holders ' + slot
    local newValue = sub(value, 1, slotAt - 1) .. '0' .. sub(value, slotAt + 1, -#leaseExpiry - 1) .. lockExpiry
    if redis.pcall('SET', lockKey, newValue, 'PXAT', lockExpiry).err then -- Redis 6.0 has no PXAT
      local time = redis.call('TIME')
      redis.call('SET', lockKey, newValue, 'PX', math.max(1, lockExpiry - time[1] * 1000 - math.floor(time[2] / 1000)))
    end
    return 1
  end
end

-- include: now.lua
-- include: pause_check.lua

-- include: read.lua
-- include: fence.lua
-- include: queue.lua
-- include: handoff.lua
-- include: lease.lua
-- include: group.lua
-- include: admit.lua
local keys = {
  lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey,
  expiries = expiriesKey, holders = holdersKey,
}

local owner = sub(ownerPrefix, 5, -2)
local lock = loadAndPruneLock(keys, now)
local lease = findLease(keys, lock.nowMs, lock.value, owner)
local fence = lease and string.match(lease.record, '^%d+:(%d+):') -- 'SLOT:FENCE:...'
if expectedFence and expectedFence ~= fence then
  return {now}
end

-- An owner without a lease leaves the queue, which can unblock the waiters behind it.
if not lease then
  dequeue(keys, owner)
  admitWaiters(lock, pauseMs)
  return {now}
end

local isInGroup = lease.expiryMs ~= nil
if isInGroup then
  removeHolder(lock, owner)
  if lock.value then
    writeGroup(lock)
  end
  lock.lastFence = math.max(readCounter(counterKey), tonumber(fence))
else
  redis.call('DEL', lockKey) -- first: out of memory, Redis 6.2 only allows SET after another write
  lock.value = false
  lock.soleHolder = nil
  lock.holderCount = 0
  lock.lastFence = tonumber(fence) -- return any tokens that a handoff reserved
end
writeCounter(counterKey, lock.lastFence, now)
admitWaiters(lock, pauseMs)
return 1
