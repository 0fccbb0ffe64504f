-- acquireall: acquire all locks of a multi-lock if they are free and have no waiters, and otherwise none.
-- flags:
--
-- The locks can be of any kind, because a sole holder is always stored as 'lk1:OWNER:FENCE:SINCE:LABEL'.
--
-- Guarantees: waiters aren't overtaken, and fencing tokens increase with every grant (see fence.lua).
-- Replies:
--   now                 acquired; every fencing token equals now
--   {now, fence, ...}   acquired; a counter was ahead of the clock
--   0                   not acquired
--   -1 - i              not acquired, because lock i is held; exclusive requests are reported before shared ones
--   -1                  this request is a retry, and the owners may already hold their locks
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals

-- KEYS has all locks, then their wait queues, then their counters, and then the optional pause key.
local count          = (#KEYS - #KEYS % 3) / 3
local locksAndQueues = 2 * count
local pauseKey       = FAILOVER_PAUSE_US and KEYS[#KEYS] -- see pause.lua; scripts.go declares the settings
local deadline       = ARGV[1] -- server time after which this request must not run, or '0' for none

-- The arguments of lock i are at ARGV[3 * i + offset]. If they are missing, those of the previous lock apply: each
-- argument or new string costs Redis about half as much as a command.
local OWNER_PREFIX, TTL_MS, LABEL = -1, 0, 1

-- If any lock has a holder or waiters, report which one to wait for.
if redis.call('EXISTS', unpack(KEYS, 1, locksAndQueues)) > 0 then
  local ownerPrefix, firstExclusive, firstShared
  for i = 1, count do
    ownerPrefix = ARGV[3 * i + OWNER_PREFIX] or ownerPrefix
    local value = redis.pcall('GET', KEYS[i])
    if type(value) == 'string' and string.sub(value, 1, #ownerPrefix) == ownerPrefix then
      return -1
    end
    if value and string.find(ownerPrefix, '~', 1, true) then -- see lease.lua
      firstShared = firstShared or i
    elseif value then
      firstExclusive = firstExclusive or i
    end
  end
  local held = firstExclusive or firstShared
  return held and -1 - held or 0
end

-- include: now.lua
-- include: pause_check.lua
local isLate = deadline ~= '0' and (#now > #deadline or (#now == #deadline and now > deadline))
if pauseMs or isLate then
  return 0
end

-- Write all counters before the first lock, so that they cover every granted token if the script fails midway.
local raisedFences -- by lock index, the tokens that are higher than now; nil if there are none
local checkedCounter -- a value that is behind the clock; the counters are often equal, which saves comparisons
for i = 1, count do
  local counterKey = KEYS[locksAndQueues + i]
  local oldCounter = redis.pcall('SET', counterKey, now, 'PX', FENCE_TTL_MS, 'GET')
  if not oldCounter or oldCounter == checkedCounter or (#oldCounter == #now and oldCounter < now) then
    checkedCounter = oldCounter
  elseif type(oldCounter) == 'table' then -- Redis 6.0, or a key of the wrong type: left to the single-lock scripts
    return 0
  else
    -- include: read.lua
    -- include: fence.lua
    local previousFence = fenceAheadOfClock(oldCounter, now)
    if previousFence then
      raisedFences = raisedFences or {}
      raisedFences[i] = writeCounter(counterKey, previousFence + 1, now)
    end
  end
end

-- Write the locks, reusing the previous lock's value where it is the same.
local reply = raisedFences and {now}
local ownerPrefix, ttlMs, label, value
for i = 1, count do
  local hasOwnArgs = ARGV[3 * i + TTL_MS]
  if hasOwnArgs then
    ownerPrefix, ttlMs, label = ARGV[3 * i + OWNER_PREFIX], ARGV[3 * i + TTL_MS], ARGV[3 * i + LABEL]
  end
  local fence = now
  if raisedFences then
    fence = raisedFences[i] or now
    reply[i + 1] = fence
  end
  if hasOwnArgs or raisedFences then
    value = ownerPrefix .. fence .. ':' .. now .. ':' .. label
  end
  redis.call('SET', KEYS[i], value, 'PX', ttlMs)
end
return reply or now
