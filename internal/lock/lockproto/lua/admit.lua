-- Admitting holders to a semaphore or shared lock. Requires read.lua, fence.lua, queue.lua, handoff.lua, lease.lua
-- and group.lua, which describes the lock table. pauseMs is nil unless a failover pause is in effect.

-- firstFreeSlot returns the lowest free slot of a lock that has shared holders.
local function firstFreeSlot(lock)
  if lock.soleHolder then
    return 1
  end
  local slots = lock.group.slots
  return (string.find(slots, '0', 1, true) or #slots + 1) - 1
end

-- canAdmit reports whether an owner could hold the lock now, ignoring the wait queue.
local function canAdmit(lock, owner, pauseMs)
  local MAX_READERS = 10000
  if pauseMs then
    return false
  end
  if not lock.value then
    return true
  end
  local limit = tonumber(string.match(owner, '~(%d+)$') or '')
  if not limit or not (lock.group or lock.soleHolder) then -- the owner or the holder is exclusive
    return false
  end
  if limit == 0 then
    limit = MAX_READERS
  end
  return lock.holderCount < limit and firstFreeSlot(lock) < limit
end

-- admit grants a lease to a shared owner that has passed canAdmit, and returns its fencing token and slot.
local function admit(lock, owner, label, ttlMs)
  local keys = lock.keys

  -- A sole holder becomes the first holder of a new group.
  if lock.soleHolder then
    local remainingMs = redis.call('PTTL', keys.lock)
    local time = redis.call('TIME') -- after PTTL, so that the computed expiry is never early
    redis.call('DEL', keys.expiries, keys.holders) -- an earlier group may have left them behind
    local lease = findLease(keys, lock.nowMs, lock.value, lock.soleHolder)
    local expiryMs = time[1] * 1000 + math.floor(time[2] / 1000) + remainingMs
    writeGroupLease(keys, lease.owner, lease.record, expiryMs, remainingMs)
    lock.group = {id = issueFence(lock) .. ':' .. lock.now, slots = '1'}
    lock.soleHolder = nil
  end

  local fence = issueFence(lock)
  local fenceSinceLabel = fence .. ':' .. lock.now .. ':' .. label
  lock.holderCount = lock.holderCount + 1
  if not lock.value then
    lock.value = 'lk1:' .. owner .. ':' .. fenceSinceLabel
    lock.soleHolder = owner
    redis.call('SET', keys.lock, lock.value, 'PX', ttlMs)
    return fence, 0
  end

  local slot, expiryMs = firstFreeSlot(lock), lock.nowMs + ttlMs
  lock.group.limit = string.match(owner, '~(%d+)$')
  lock.group.slots = withSlot(lock.group.slots, slot, '1')
  local lockTtlMs = writeGroup(lock, expiryMs)
  writeGroupLease(keys, owner, slot .. ':' .. fenceSinceLabel, expiryMs, lockTtlMs)
  return fence, slot
end

-- admitWaiters grants the lock to waiters in queue order while there is room, and removes dead waiters on the way.
-- It stops at caller, an optional owner token, and returns whether it is the caller's turn: nobody is left ahead of
-- it, or MAX_VISITS waiters have been removed.
local function admitWaiters(lock, pauseMs, caller)
  local MAX_VISITS, MAX_ADMITTED = 1024, 128
  local keys, admitted = lock.keys, 0
  for _ = 1, MAX_VISITS do
    local head = readOrEmpty('ZRANGE', keys.queue, '0', '0')
    local owner = head ~= '' and head[1]
    if not owner or owner == caller then
      return true
    end
    local isShared, hasRoom = string.find(owner, '~%d+$'), canAdmit(lock, owner, pauseMs)
    local waiter = readWaiter(keys, lock.now, owner)
    if isShared and not hasRoom and waiter and not waiter.isExpired then
      return false
    end

    if isAlive(waiter) then
      if not isShared then -- a writer blocks everyone behind it, whether or not it gets the lock
        local grant = hasRoom and handOff(keys, lock.now, lock.lastFence or readCounter(keys.counter))
        if grant then
          lock.value = grant.value
        end
        return false
      end
      local fence, slot = admit(lock, owner, waiter.label, waiter.ttlMs)
      admitted = admitted + 1
      if waiter.channel then -- message.go parses the message; '+' asks the client to continue admitting waiters
        local resume = admitted == MAX_ADMITTED and '+' or ''
        redis.pcall('PUBLISH', waiter.channel,
          'g:lk1:' .. owner .. ':' .. fence .. ':' .. lock.now .. ':s' .. slot .. resume .. ':' .. keys.lock)
      end
    end
    dequeue(keys, owner)
    if admitted == MAX_ADMITTED then
      return false
    end
  end
  return true
end
