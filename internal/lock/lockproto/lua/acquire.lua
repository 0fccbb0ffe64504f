-- acquire: acquire a mutex, or report its holder and optionally join its wait queue.
-- flags:
--
-- A held lock is the string 'lk1:OWNER:FENCE:SINCE:LABEL': the owner token, the fencing token, the server time of the
-- grant, and free text that describes the holder. Any other value or type is a foreign lock, and counts as held.
--
-- Guarantees:
--   * Live waiters are served before newcomers, unless 1024 dead waiters are ahead of them.
--   * Fencing tokens increase with every grant (see fence.lua).
--   * A waiter doesn't get a lock that Redis has provably lost while its holder may still be working (see lost.lua).
--   * Retries are idempotent: the caller keeps its lock (whose TTL is refreshed) or its queue position.
-- Replies (position is the number of waiters ahead, and is omitted if the caller doesn't wait):
--   fence                                    acquired; the fencing token equals now
--   {fence, now}                             acquired; the counter was ahead of the clock
--   {fence, now, lastFence, moreWaiters}     acquired; tokens up to lastFence are reserved (see handoff.lua)
--   {'held', value, ttlMs, now, position}    held by another owner; value is '' if the key isn't a string
--   {'paused', '', pauseMs, now, position}   free, but a failover pause is in effect
--   {'full', value, ms, now, queueLength}    held or paused, and the wait queue is full
--   {'late', now}                            the deadline has passed
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals

local lockKey      = KEYS[1] -- 'lk1:OWNER:FENCE:SINCE:LABEL'
local counterKey   = KEYS[2] -- see fence.lua
local queueKey     = KEYS[3] -- see queue.lua
local waitersKey   = KEYS[4] -- see queue.lua
local pauseKey     = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local ownerPrefix  = ARGV[1] -- 'lk1:OWNER:'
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
  local keys = {lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey}
  local owner = string.sub(ownerPrefix, 5, -2)
  -- include: poll.lua
  local held = refreshWaiter(keys, now, owner, label, waitOptions, sighting)
  if held then
    return held
  end

  -- include: read.lua
  -- include: fence.lua
  -- include: lost.lua
  closeLostLock(keys, now, owner, sighting)
end

-- Fast path: the lock is free, nobody waits, and the current time serves as the fencing token.
-- Redis doesn't roll back a failed script. Put no other command between the two SETs: if an ACL denied it, the lock
-- would have a token that the counter doesn't.
local hasWaiters = redis.call('EXISTS', queueKey) ~= 0
local isAcquired, oldCounter
if not hasWaiters and not pauseMs then
  isAcquired = redis.call('SET', lockKey, ownerPrefix .. now .. ':' .. now .. ':' .. label, 'PX', ttlMs, 'NX')
end
if isAcquired then
  oldCounter = redis.pcall('SET', counterKey, now, 'PX', FENCE_TTL_MS, 'GET')
  if not oldCounter or (#oldCounter == #now and oldCounter < now) then -- an error reply has length 0
    return now
  end
end

-- include: read.lua
-- include: fence.lua

-- The lock is acquired, but its token may be too low. If so, replace it with the old counter + 1.
if isAcquired then
  if type(oldCounter) == 'table' then
    if not string.find(oldCounter.err, 'syntax error', 1, true) then
      return oldCounter
    end
    oldCounter = redis.call('GET', counterKey) -- Redis 6.0 has no SET ... GET, so nothing was written
    redis.call('SET', counterKey, now, 'PX', FENCE_TTL_MS)
  end
  local previousFence = fenceAheadOfClock(oldCounter, now)
  if not previousFence then
    return now
  end
  local fence = writeCounter(counterKey, previousFence + 1, now)
  redis.call('SET', lockKey, ownerPrefix .. fence .. ':' .. now .. ':' .. label, 'PX', ttlMs)
  return {fence, now}
end

-- include: queue.lua
local keys = {lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey}
local owner = string.sub(ownerPrefix, 5, -2)

-- The lock is free but has waiters, for example because it expired. The first live waiter gets it, or else the caller.
if hasWaiters and not pauseMs and redis.call('EXISTS', lockKey) == 0 then
  -- include: handoff.lua
  local caller = {owner = owner, ttlMs = ttlMs, label = label}
  local grant = handOff(keys, now, readCounter(counterKey), caller)
  if not grant then
    grant = grantLock(keys, now, readCounter(counterKey), caller)
    dequeue(keys, owner)
    grant.moreWaiters = redis.call('EXISTS', queueKey)
  end
  if grant.owner == owner then
    return {grant.fence, now, grant.lastFence, grant.moreWaiters}
  end
end

local value = redis.pcall('GET', lockKey)
if type(value) == 'table' then
  if string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
    return value
  end
  value = '' -- a foreign lock
elseif value and string.sub(value, 1, #ownerPrefix) == ownerPrefix then
  -- The caller already holds the lock, after a handoff or because this request is a retry.
  if redis.call('PTTL', lockKey) < tonumber(ttlMs) then
    redis.call('PEXPIRE', lockKey, ttlMs)
  end
  dequeue(keys, owner)
  local fence = string.match(value, '^lk1:[^:]*:(%d+):')
  local lastFence = string.format('%.0f', math.max(readCounter(counterKey), tonumber(fence)))
  return {fence, now, lastFence, redis.call('EXISTS', queueKey)}
end

-- The lock is unavailable. If it has no holder, the reason is the failover pause.
local status, remainingMs = 'held', redis.call('PTTL', lockKey)
if not value then
  status, remainingMs, value = 'paused', pauseMs, ''
end
if not waitOptions then
  return {status, value, remainingMs, now}
end
local position, queueLength = enqueue(keys, now, owner, label, waitOptions, waitingSince)
if not position then
  return {'full', value, remainingMs, now, queueLength}
end
keepCounter(counterKey, value, now)
local holder = queueLength == 1 and string.match(value, '^lk1:([^:]+):')
if holder then
  notifyHolder(keys, holder, waitOptions)
end
return {status, value, remainingMs, now, position}
