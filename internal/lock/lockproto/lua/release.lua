-- release: release a mutex and hand it to the next waiter, or leave its wait queue.
-- flags: allow-oom
--
-- The client can enqueue a successor (its next owner token) in the same request.
--
-- Guarantees:
--   * Only this owner's lock is released. If Redis has lost that lock, the release reopens it (see lost.lua).
--   * Fencing tokens that the owner reserved but didn't use can be issued again.
-- Replies (now is the server time in microseconds):
--   1                                       released
--   {fence, now, lastFence, moreWaiters}    released, and granted to the successor, as in acquire.lua
--   {'held', value, ttlMs, now, position}   released, and granted to another waiter; the successor is queued at
--                                           position, which is omitted if the queue is full
--   {now}                                   the owner didn't hold the lock, and has left the queue
--   {now, 'shared'}                         the same, but the lock is shared, so release_shared.lua may now be able
--                                           to admit the waiters that were behind this owner
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals

local lockKey     = KEYS[1] -- 'lk1:OWNER:FENCE:SINCE:LABEL'
local counterKey  = KEYS[2] -- see fence.lua
local queueKey    = KEYS[3] -- see queue.lua
local waitersKey  = KEYS[4] -- see queue.lua
local pauseKey    = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local ownerPrefix = ARGV[1] -- 'lk1:OWNER:'
local usedFence   = ARGV[2] -- the last token used; '' if that is FENCE and the counter needs no rewrite
local successor   = ARGV[3] and { -- optional: the arguments of acquire.lua
  owner = string.sub(ARGV[3], 5, -2),
  ttlMs = ARGV[4],
  label = ARGV[5],
  deadline = ARGV[6],
  waitOptions = ARGV[7],
  waitingSince = ARGV[8],
}

local value = redis.pcall('GET', lockKey)
local isHolder = type(value) == 'string' and string.sub(value, 1, #ownerPrefix) == ownerPrefix
if not isHolder and type(value) == 'table' and string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
  return value
end
local FENCE_PATTERN = '^lk1:[^:]*:(%d+):'
if isHolder and usedFence ~= '' and tonumber(usedFence) < tonumber(string.match(value, FENCE_PATTERN)) then
  usedFence = '' -- it belongs to an earlier grant to this owner
end

-- Fast path: nobody waits, and the counter is up to date.
if isHolder and usedFence == '' and not successor and redis.call('EXISTS', queueKey) == 0 then
  redis.call('DEL', lockKey)
  return 1
end

-- include: now.lua

-- An owner that doesn't hold the lock leaves the queue. If a placeholder stands for this owner or for an earlier holder,
-- it continues below and releases that.
local reopens = false
if not isHolder then
  local owner = string.sub(ownerPrefix, 5, -2)
  redis.pcall('HDEL', waitersKey, owner)
  local wasWaiting = redis.pcall('ZREM', queueKey, owner) == 1
  local lostOwner, lostFence = string.match(type(value) == 'string' and value or '', '^lk1:lost%.([^:]+):(%d+):')
  if lostOwner then
    reopens = lostOwner == owner or (usedFence ~= '' and tonumber(usedFence) >= tonumber(lostFence))
  end

  -- Redis may have lost the lock without a waiter having noticed yet. Remove the proofs that would make it close the lock.
  if usedFence ~= '' and not reopens then
    -- include: read.lua
    -- include: fence.lua
    -- include: queue.lua
    local RESERVED_TOKENS = 65536 -- as in handoff.lua
    local counter = readCounter(counterKey)
    local wasLastHolder = not value and counter - usedFence < RESERVED_TOKENS
    if wasLastHolder or counter < tonumber(usedFence) then
      writeCounter(counterKey, math.max(counter, tonumber(usedFence)), now)
    end
    if wasLastHolder then
      pcall(removeExpiredWaiters, {queue = queueKey, waiters = waitersKey}, now, 0, 128)
    end
  end

  if wasWaiting and not successor then
    local isShared = type(value) == 'string' and string.find(value, '^lk1:[^:]*~') -- see lease.lua
    if isShared and redis.call('EXISTS', queueKey) == 1 then
      return {now, 'shared'}
    end
  end
  if not reopens then
    return {now}
  end
end

-- include: pause_check.lua

-- include: read.lua
-- include: fence.lua
-- include: queue.lua
-- include: handoff.lua
local keys = {lock = lockKey, counter = counterKey, queue = queueKey, waiters = waitersKey}

if reopens then
  local previousFence = math.max(readCounter(counterKey), tonumber(usedFence) or 0, tonumber(string.match(value, FENCE_PATTERN)))
  if pauseMs or not handOff(keys, now, previousFence) then
    redis.call('DEL', lockKey)
    writeCounter(counterKey, previousFence, now)
  end
  return {now} -- the owner must still learn that it had lost the lock
end

-- Enqueue the successor first, so that it takes part in the handoff. An error here must not prevent the release.
local hasSuccessor, position
if successor and not pauseMs and (successor.deadline == '0' or tonumber(now) <= tonumber(successor.deadline)) then
  hasSuccessor, position =
    pcall(enqueue, keys, now, successor.owner, successor.label, successor.waitOptions, successor.waitingSince)
end

-- Hand the lock off, or else delete it. During a failover pause, the waiters stay queued.
local grant
if not pauseMs then
  local previousFence = tonumber(usedFence ~= '' and usedFence or string.match(value, FENCE_PATTERN))
  grant = handOff(keys, now, previousFence, hasSuccessor and successor)
end
if not grant then
  redis.call('DEL', lockKey) -- first: out of memory, Redis 6.2 only allows SET after another write
  if usedFence ~= '' then
    writeCounter(counterKey, tonumber(usedFence), now)
  end
  return 1
end
if not hasSuccessor then
  return 1
end
if grant.owner == successor.owner then
  return {grant.fence, now, grant.lastFence, grant.moreWaiters}
end
return {'held', grant.value, tonumber(grant.ttlMs), now, position}
