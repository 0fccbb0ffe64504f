-- The wait queue. Requires read.lua. Unless marked as milliseconds, times are server times in microseconds.
--
--   keys.queue     sorted set '...:lk-line': owner tokens, scored by when they started waiting
--   keys.waiters   hash '...:lk-places': owner token -> 'EXPIRES_AT:TTL_MS:PREFIX_LENGTH:' .. CHANNEL_PREFIX .. LABEL
--     EXPIRES_AT       when the waiter loses its queue position, unless it polls again
--     TTL_MS, LABEL    those of the lease that a handoff grants it
--     CHANNEL_PREFIX   PREFIX_LENGTH bytes; empty if its client isn't subscribed
--
-- An owner token is 'CLIENT.TOKEN', and its client's Pub/Sub channel is CHANNEL_PREFIX .. CLIENT.

-- readWaiter returns a waiter's entry, or nil if it is missing or invalid.
local function readWaiter(keys, now, owner)
  local entry = readOrEmpty('HGET', keys.waiters, owner) or ''
  local expiresAt, ttlMs, prefixLength, prefixStart = string.match(entry, '^(%d+):(%d+):(%d+):()')
  if not expiresAt then
    return nil
  end
  local labelStart = prefixStart + prefixLength
  local channelPrefix = string.sub(entry, prefixStart, labelStart - 1)
  return {
    owner = owner,
    ttlMs = ttlMs,
    label = string.sub(entry, labelStart),
    isExpired = tonumber(expiresAt) < tonumber(now),
    channel = channelPrefix ~= '' and channelPrefix .. string.match(owner, '^[^.]*'),
  }
end

-- removeExpiredWaiters removes the expired waiters in a range of ranks, and returns their number. It skips the
-- newcomer, which has no hash entry yet.
local function removeExpiredWaiters(keys, now, firstRank, count, newcomer)
  local expired, nowUs = {}, tonumber(now)
  for _, owner in ipairs(redis.call('ZRANGE', keys.queue, firstRank, firstRank + count - 1)) do
    local expiresAt = string.match(redis.call('HGET', keys.waiters, owner) or '', '^%d+')
    if owner ~= newcomer and tonumber(expiresAt or 0) < nowUs then
      expired[#expired + 1] = owner
    end
  end
  if #expired > 0 then
    redis.call('ZREM', keys.queue, unpack(expired))
    redis.call('HDEL', keys.waiters, unpack(expired))
  end
  return #expired
end

-- enqueue adds a waiter, or refreshes its expiry. It returns the number of waiters ahead (nil if the queue is full)
-- and the queue's length (nil unless the waiter is new and the queue has a limit).
--
-- waitOptions is 'TIMEOUT_MS:TTL_MS:LIMIT:SUBSCRIBED:CHANNEL_PREFIX':
--   TIMEOUT_MS   how long the waiter keeps its position without polling
--   LIMIT        the maximum queue length, or 0 for none
--   SUBSCRIBED   1 if the client is subscribed to its channel, otherwise 0
local function enqueue(keys, now, owner, label, waitOptions, waitingSince)
  local QUEUE_TTL_MS, PAGE_SIZE = '60000', 128
  local timeoutMs, ttlMs, limit, subscribed, channelPrefix = string.match(waitOptions, '^(%d+):(%d+):(%d+):([01]):(.*)$')
  if not waitingSince or waitingSince == '' or tonumber(waitingSince) > tonumber(now) then
    waitingSince = now
  end
  local isNew = redis.call('ZADD', keys.queue, 'NX', waitingSince, owner) == 1
  redis.call('PEXPIRE', keys.queue, QUEUE_TTL_MS)

  -- If the queue is too long, try to make room. A full scan would block Redis, so check only the first page and one
  -- pseudorandom other page.
  local length
  if isNew and limit ~= '0' then
    length = redis.call('ZCARD', keys.queue)
    local maxLength = tonumber(limit)
    if length > maxLength then
      length = length - removeExpiredWaiters(keys, now, 0, PAGE_SIZE, owner)
    end
    if length > maxLength and length > PAGE_SIZE then
      local page = 1 + tonumber(string.sub(now, -6)) % math.floor((length - 1) / PAGE_SIZE)
      length = length - removeExpiredWaiters(keys, now, page * PAGE_SIZE, PAGE_SIZE, owner)
    end
    if length > maxLength then
      redis.call('ZREM', keys.queue, owner)
      return nil, length - 1
    end
  end

  -- Waiters far back poll less often, so they expire later. The factor must match internal/lock/core/polling.go.
  local position = redis.call('ZRANK', keys.queue, owner)
  local slowdown = math.min(1 + math.floor(position / 64), 10)
  local expiresAt = string.format('%.0f', tonumber(now) + tonumber(timeoutMs) * slowdown * 1000)
  if subscribed == '0' then
    channelPrefix = ''
  end
  local entry = expiresAt .. ':' .. ttlMs .. ':' .. #channelPrefix .. ':' .. channelPrefix .. label
  redis.call('HSET', keys.waiters, owner, entry)
  redis.call('PEXPIRE', keys.waiters, QUEUE_TTL_MS)
  return position, length
end

-- dequeue removes an owner from the queue, if it is there. It ignores errors.
local function dequeue(keys, owner)
  redis.pcall('HDEL', keys.waiters, owner)
  redis.pcall('ZREM', keys.queue, owner)
end

-- notifyHolder tells a holder's client that another process has started waiting. message.go parses the message.
local function notifyHolder(keys, holder, waitOptions)
  local channelPrefix = string.match(waitOptions, '^%d+:%d+:%d+:[01]:(.*)$')
  redis.pcall('PUBLISH', channelPrefix .. string.match(holder, '^[^.]*'), 'w:lk1:' .. holder .. ':' .. keys.lock)
end
