-- share: acquire a semaphore or shared lock, or report its state and optionally join its wait queue.
-- flags:
--
-- Guarantees:
--   * Those of acquire.lua.
--   * The number of holders never exceeds the highest LIMIT among them, and no slot has two holders.
-- Replies:
--   fence, or 'FENCE:SLOT'                      acquired (slot 0 by default); the fencing token equals now
--   {'slot', fence, now, slot, previousLimit}   acquired; previousLimit is the last admitted holder's LIMIT, if any
--   'held', 'paused', 'full' and 'late'         as in acquire.lua. A group reports the TTL of its shortest lease. If
--                                               there is room but a writer heads the queue, its label is element 6.
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals
local sub, find = string.sub, string.find

local lockKey      = KEYS[1] -- see lease.lua
local counterKey   = KEYS[2] -- see fence.lua
local queueKey     = KEYS[3] -- see queue.lua
local waitersKey   = KEYS[4] -- see queue.lua
local expiriesKey  = KEYS[5] -- see lease.lua
local holdersKey   = KEYS[6] -- see lease.lua
local pauseKey     = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local ownerPrefix  = ARGV[1] -- 'lk1:OWNER:', where OWNER ends in '~LIMIT'
local ttlMs        = ARGV[2]
local label        = ARGV[3]
local deadline     = ARGV[4] -- server time after which this request must not run, or '0' for none
local waitOptions  = ARGV[5] -- see queue.lua; nil if the caller doesn't wait
local waitingSince = ARGV[6] -- server time; nil or '' means now
local sighting     = ARGV[7] -- see lost.lua; nil unless the caller has seen a holder while waiting

-- include: now.lua
if deadline ~= '0' and (#now > #deadline or (#now == #deadline and now > deadline)) then
  return {'late', now}
end

-- include: pause_check.lua

if sighting and not pauseMs then -- a failover pause outlasts every lease
  -- include: read.lua
  -- include: fence.lua
  -- include: lost.lua
  local keys = {lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey}
  closeLostLock(keys, now, string.sub(ownerPrefix, 5, -2), sighting)
end

local owner = sub(ownerPrefix, 5, -2)
local value = redis.pcall('GET', lockKey)

-- If the lock is a group with the caller's LIMIT, look for a free slot. This uses string offsets, because each pattern
-- or number conversion costs about as much as a command.
--
--   lk1:*~LIMIT:FENCE:SINCE:several holders 11111111011111111 EXPIRY
--                                           ^slotsAt^freeAt  ^spaceAt
local hasFreeSlot, slotsAt, freeAt, spaceAt, leaseExpiry
if value and not value.err then
  local MAX_READERS = 10000 -- as in admit.lua
  local limitSuffix, limitDigits = string.match(ownerPrefix, '(~(%d+):)', -7) -- at most '~10000:'
  local markerAt = sub(value, 1, 5 + #limitSuffix) == 'lk1:*' .. limitSuffix and find(value, ' holders ', 1, true)
  if markerAt then
    local limit = limitDigits == '0' and MAX_READERS or limitDigits + 0
    leaseExpiry = string.format('%d', sub(now, 1, -4) + ttlMs) -- in milliseconds
    slotsAt = markerAt + #' holders '
    spaceAt = #value - #leaseExpiry -- checked below, because '%d' overflows on a 32-bit server
    freeAt = find(value, '0', slotsAt, true)
    if not freeAt or freeAt > spaceAt then
      freeAt = spaceAt -- append a slot
    end
    hasFreeSlot = freeAt - slotsAt < limit and spaceAt - slotsAt <= limit and sub(value, spaceAt, spaceAt) == ' '
  end
end

-- Fast path: there is room, nobody waits, and the current time serves as the fencing token.
local counterToRestore
if (hasFreeSlot or not value) and not pauseMs and redis.call('EXISTS', queueKey) == 0 then
  local oldCounter = redis.pcall('SET', counterKey, now, 'PX', FENCE_TTL_MS, 'GET')
  if oldCounter and not (#oldCounter == #now and oldCounter < now) then
    -- The counter may be ahead of the clock, or the command failed, as on Redis 6.0 (which also lacks PXAT).
    counterToRestore = oldCounter
  elseif not value then
    redis.call('SET', lockKey, ownerPrefix .. now .. ':' .. now .. ':' .. label, 'PX', ttlMs)
    return now
  elseif redis.call('ZADD', expiriesKey, 'NX', leaseExpiry, owner) == 1 then -- 0 if the caller is already in the group
    local slot = string.format('%d', freeAt - slotsAt)
    local oldLockExpiry = sub(value, spaceAt + 1)
    local lockExpiry = leaseExpiry > oldLockExpiry and leaseExpiry or oldLockExpiry
    local afterSlot = freeAt < spaceAt and sub(value, freeAt + 1, spaceAt) or ' '
    redis.call('SET', lockKey, sub(value, 1, freeAt - 1) .. '1' .. afterSlot .. lockExpiry, 'PXAT', lockExpiry)
    redis.call('HSET', holdersKey, owner, leaseExpiry .. ':' .. slot .. ':' .. now .. ':' .. now .. ':' .. label)
    if sub(lockExpiry, 1, -6) ~= sub(oldLockExpiry, 1, -6) then -- the expiry has crossed a multiple of 100 s
      local EXTRA_TTL_MS = 101000 -- as in lease.lua
      redis.call('PEXPIRE', expiriesKey, ttlMs + EXTRA_TTL_MS)
      redis.call('PEXPIRE', holdersKey, ttlMs + EXTRA_TTL_MS)
    end
    return now .. ':' .. slot
  end
end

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

local overwrittenFence = counterToRestore and fenceAheadOfClock(counterToRestore, now)
if overwrittenFence then
  writeCounter(counterKey, overwrittenFence, now)
end

local lock = loadAndPruneLock(keys, now)
local previousLimit = (lock.group and lock.group.limit) or (lock.soleHolder and string.match(lock.soleHolder, '~(%d+)$'))

-- The caller already holds the lock, after a handoff or because this request is a retry.
local lease = findLease(keys, lock.nowMs, lock.value, owner)
if lease then
  lock.value = extendLease(keys, lock.nowMs, lock.value, lease, ttlMs)
  if lock.soleHolder then
    writeCounter(counterKey, lock.lastFence, now) -- return any tokens that a handoff reserved
  end
  local slot, fence = string.match(lease.record, '^(%d+):(%d+):') -- 'SLOT:FENCE:...'
  dequeue(keys, owner)
  admitWaiters(lock, pauseMs)
  return {'slot', fence, now, tonumber(slot), previousLimit}
end

-- Remove the caller's previous lease, if it has expired or a failed script left it incomplete.
if lock.group and redis.call('ZRANK', expiriesKey, owner) then
  removeHolder(lock, owner)
  if lock.value then
    writeGroup(lock)
  end
end

-- Admit the waiters ahead of the caller, then the caller, and then the waiters behind it.
local isNext = admitWaiters(lock, pauseMs, owner)
local hasRoom = canAdmit(lock, owner, pauseMs)
local position, queueLength
if waitOptions and not (isNext and hasRoom) then
  position, queueLength = enqueue(keys, now, owner, label, waitOptions, waitingSince)
  isNext = position == 0 -- an early waitingSince can put the caller at the head
end
if isNext and hasRoom then
  local fence, slot = admit(lock, owner, label, ttlMs)
  dequeue(keys, owner)
  admitWaiters(lock, pauseMs)
  return {'slot', fence, now, slot, previousLimit}
end

-- The lock is unavailable. Report why, and for how long.
local status = 'held'
local remainingMs = lock.group and math.max(expiryAtRank(keys, '0') - lock.nowMs, 0) or redis.call('PTTL', lockKey)
if waitOptions and not position then
  status, position = 'full', queueLength -- the whole queue is ahead of the caller
elseif pauseMs and (not lock.value or lock.group or lock.soleHolder) then
  status, remainingMs = 'paused', pauseMs
elseif queueLength == 1 then
  local exclusiveHolder = string.match(lock.value or '', '^lk1:([^:~]+):')
  if exclusiveHolder then
    notifyHolder(keys, exclusiveHolder, waitOptions)
  end
end
if waitOptions and lock.value and lock.holderCount == 0 then
  keepCounter(counterKey, lock.value, now)
end
local firstWaiter = lock.value and hasRoom and readOrEmpty('ZRANGE', queueKey, '0', '0')[1]
if firstWaiter and not find(firstWaiter, '~%d+$') then
  local writer = readWaiter(keys, now, firstWaiter)
  return {status, lock.value, remainingMs, now, position or 0, writer and writer.label}
end
return {status, lock.value or '', remainingMs, now, position}
