-- The short path for a waiter's usual poll, which needs half as many commands as closeLostLock and enqueue.

-- refreshWaiter extends a waiter's entry, and returns the reply 'held'. It changes nothing and returns nil unless the
-- holder is the one in the sighting (see lost.lua), and the long path would write only the entry's new expiry.
local function refreshWaiter(keys, now, owner, label, waitOptions, sighting)
  local REWRITE_EVERY_MS = 10000 -- as in keepCounter
  local WAITERS_PER_SLOWDOWN = 64 -- as in enqueue
  local entryExpiry, holderPrefix = string.match(sighting, '^%d+:%d+:(%d+):(.+)$')
  local timeoutMs, ttlMs, subscribed, channelPrefix = string.match(waitOptions, '^(%d+):(%d+):%d+:([01]):(.*)$')

  -- The first poll of each period takes the long path, which keeps the queue's keys from expiring.
  local lastPoll, periodUs = entryExpiry - timeoutMs * 1000, REWRITE_EVERY_MS * 1000
  if math.floor(lastPoll / periodUs) ~= math.floor(now / periodUs) or string.find(holderPrefix, '^lk1:lost%.') then
    return nil
  end
  local value = redis.pcall('GET', keys.lock)
  if type(value) ~= 'string' or string.sub(value, 1, #holderPrefix) ~= holderPrefix then
    return nil
  end

  -- An older entry or counter may prove a loss. Another call may have taken over the entry, with its own label or TTL.
  if subscribed == '0' then
    channelPrefix = ''
  end
  local terms = ':' .. ttlMs .. ':' .. #channelPrefix .. ':' .. channelPrefix .. label
  local entry = redis.pcall('HGET', keys.waiters, owner)
  local expiresAt, storedTerms = string.match(type(entry) == 'string' and entry or '', '^(%d+)(:.*)$')
  if storedTerms ~= terms or tonumber(expiresAt) < tonumber(entryExpiry) then
    return nil
  end
  if redis.call('PTTL', keys.counter) < FENCE_TTL_MS - REWRITE_EVERY_MS then
    return nil
  end
  local position = redis.call('ZRANK', keys.queue, owner)
  if not position or position >= WAITERS_PER_SLOWDOWN then
    return nil
  end

  redis.call('HSET', keys.waiters, owner, string.format('%.0f', now + timeoutMs * 1000) .. terms)
  return {'held', value, redis.call('PTTL', keys.lock), now, position}
end
