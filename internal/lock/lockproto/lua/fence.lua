-- Fencing tokens. Requires read.lua, and FENCE_TTL_MS from scripts.go.
--
-- A lock's counter (the string '...:lk-fence') is the highest token that has been issued or reserved. The next token
-- is max(counter + 1, now), where now is the server time in microseconds. Tokens therefore keep increasing if either
-- the counter is lost or the clock is set back.

local FENCE_LIMIT = 9e15 -- just below 2^53; Lockkeeper never writes a counter this high

-- readCounter returns the counter, or 0 if it is missing or invalid.
local function readCounter(counterKey)
  local fence = tonumber(readOrEmpty('GET', counterKey) or 0) or 0
  return (fence >= 0 and fence < FENCE_LIMIT) and fence or 0
end

-- writeCounter stores a token in the counter, and returns it as a decimal string. The counter must not expire before
-- the clock has passed it, so a token that is ahead of the clock extends the TTL. The TTL is never shortened, because a
-- waiter with a longer FENCE_TTL_MS would take that for an old snapshot (see lost.lua).
local function writeCounter(counterKey, fence, now)
  local ttlMs, aheadUs = FENCE_TTL_MS, fence - now
  if aheadUs > 1000000 then -- every valid Config.FenceTTL covers one second
    ttlMs = string.format('%.0f', ttlMs + aheadUs / 1000)
  end
  local remainingMs = tonumber(redis.pcall('PTTL', counterKey)) or 0 -- an error must not keep the token from being stored
  if remainingMs > tonumber(ttlMs) then
    ttlMs = string.format('%.0f', remainingMs)
  end
  local digits = string.format('%.0f', fence)
  redis.call('SET', counterKey, digits, 'PX', ttlMs)
  return digits
end

-- keepCounter keeps the counter of a held mutex from expiring, so that a waiter can take a missing counter as proof of
-- data loss (see lost.lua). value is that of the lock key.
local function keepCounter(counterKey, value, now)
  local REWRITE_EVERY_MS = 10000 -- lost.lua, poll.lua, and counterSlack in sighting.go, depend on this
  if redis.call('PTTL', counterKey) >= FENCE_TTL_MS - REWRITE_EVERY_MS then
    return
  end
  local fence = tonumber(string.match(value, '^lk1:[^:~]+:(%d+):') or FENCE_LIMIT)
  if fence < FENCE_LIMIT then
    writeCounter(counterKey, math.max(readCounter(counterKey), fence), now)
  end
end

-- fenceAheadOfClock is for the fast paths, which optimistically overwrite the counter with now. Given the reply to
-- their SET ... GET, it returns the overwritten token if that was valid and at least now, and otherwise nil.
local function fenceAheadOfClock(oldCounter, now)
  local fence = type(oldCounter) == 'string' and tonumber(oldCounter) or 0
  return (fence >= tonumber(now) and fence < FENCE_LIMIT) and fence or nil
end
