-- Handoff: passing a lock directly to the next waiter. Requires read.lua, fence.lua and queue.lua.
-- keys is {lock, counter, queue, waiters}. previousFence is the highest fencing token that may have been used.

-- grantLock makes a waiter ({owner, ttlMs, label}) the sole holder, and returns the grant. It reserves the tokens from
-- fence to lastFence, so that the holder's process can hand off the lock between goroutines without asking Redis.
local function grantLock(keys, now, previousFence, waiter)
  local RESERVED_TOKENS = 65536 -- must match message.go
  local nextFence = math.max(tonumber(now), previousFence + 1)
  local fence = string.format('%.0f', nextFence)
  local lastFence = writeCounter(keys.counter, nextFence + (RESERVED_TOKENS - 1), now)
  local value = 'lk1:' .. waiter.owner .. ':' .. fence .. ':' .. now .. ':' .. waiter.label
  redis.call('SET', keys.lock, value, 'PX', waiter.ttlMs)
  return {owner = waiter.owner, ttlMs = waiter.ttlMs, value = value, fence = fence, lastFence = lastFence}
end

-- isAlive reports whether a result of readWaiter should get the lock. A waiter is dead if it has expired, or if its
-- client is known to have unsubscribed.
local function isAlive(waiter)
  if not waiter or waiter.isExpired then
    return false
  end
  if not waiter.channel then
    return true -- it polls
  end
  -- PUBLISH's count would come too late, because the lock must be granted before the message is sent.
  local subscribers = redis.pcall('PUBSUB', 'NUMSUB', waiter.channel)
  if subscribers.err or tonumber(subscribers[2]) ~= 0 then
    return true
  end
  -- Unless this server is known not to be a cluster, the client may be subscribed on another node.
  local info = redis.pcall('INFO', 'cluster')
  if type(info) == 'table' then -- denied by an ACL, or unavailable in scripts (Redis Software, Redis Cloud)
    return not string.find(info.err, 'section (', 1, true) -- a server without this INFO section isn't a cluster
  end
  return not string.find(info, 'cluster_enabled:0', 1, true)
end

-- handOff grants the lock to the first live waiter, notifies it, and dequeues it and the dead waiters ahead of it. It
-- returns the grant, with moreWaiters set to 0 or 1, or nil if it found no live waiter.
--
-- caller is the waiter that sent this request, if any. It has no expiry or channel, because it gets the reply.
local function handOff(keys, now, previousFence, caller)
  local MAX_VISITS = 1024
  local owners = readOrEmpty('ZRANGE', keys.queue, '0', '1')
  if owners == '' then
    return nil
  end
  local visited, grant = {}, nil
  for i = 1, MAX_VISITS do
    if i == 3 then -- the first waiter is usually alive, so the queue is read in growing steps
      owners = redis.call('ZRANGE', keys.queue, 0, 64)
    elseif i == 65 then
      owners = redis.call('ZRANGE', keys.queue, 0, MAX_VISITS)
    end
    local owner = owners[i]
    if not owner then
      break
    end
    visited[i] = owner
    local knownLength = #owners
    if i == 2 and knownLength == 2 then -- the first read doesn't show whether there is a third waiter
      knownLength = redis.call('ZCARD', keys.queue)
    end

    local waiter = (caller and caller.owner == owner) and caller or readWaiter(keys, now, owner)
    if isAlive(waiter) then
      grant = grantLock(keys, now, previousFence, waiter)
      grant.moreWaiters = knownLength > i and 1 or 0
      if waiter.channel then -- message.go parses the message
        redis.pcall('PUBLISH', waiter.channel,
          'g:lk1:' .. owner .. ':' .. grant.fence .. ':' .. now .. ':' .. grant.moreWaiters .. ':' .. keys.lock)
      end
      break
    end
  end

  -- The queue changes last, so a script that fails midway doesn't drop a waiter without granting it the lock.
  if #visited > 0 then
    redis.pcall('HDEL', keys.waiters, unpack(visited))
    redis.call('ZREM', keys.queue, unpack(visited))
  end
  return grant
end
