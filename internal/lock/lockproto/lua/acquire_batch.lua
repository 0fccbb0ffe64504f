-- acquires: run several independent acquire.lua requests from one client. Not for a cluster.
-- flags:
--
-- Guarantees: those of acquire.lua, even if a lock appears twice.
-- Replies: a list with acquire.lua's reply for each lock, or nil where it needs a separate request (see single.lua).
local KEYS, ARGV, redis = KEYS, ARGV, redis -- locals are faster than globals
local LOCK, COUNTER, QUEUE = 1, 2, 3 -- KEYS has the keys of acquire.lua for each lock
local KEYS_PER_LOCK = FAILOVER_PAUSE_US and 5 or 4 -- the fifth is the pause key

local ttlMs       = ARGV[1]
local label       = ARGV[2]
local deadline    = ARGV[3] -- server time after which this request must not run, or '0' for none
local waitOptions = ARGV[4] ~= '' and ARGV[4] or nil -- see queue.lua
local COMMON_ARGS = 4 -- followed by 'lk1:OWNER:' for each lock

local function acquire(KEYS, ARGV)
  -- include: acquire.lua
end
-- include: single.lua
-- include: read.lua
-- include: fence.lua

-- include: now.lua

-- The fast path applies if there is a deadline that hasn't passed, no lock has a holder or waiters, and no failover
-- pause is in effect.
local locksAndQueues = {}
for offset = 0, #KEYS - 1, KEYS_PER_LOCK do
  locksAndQueues[#locksAndQueues + 1] = KEYS[offset + LOCK]
  locksAndQueues[#locksAndQueues + 1] = KEYS[offset + QUEUE]
end
local useFastPath = #now == #deadline and now <= deadline and redis.call('EXISTS', unpack(locksAndQueues)) == 0
if useFastPath and FAILOVER_PAUSE_US then -- on one server, all locks have the same pause key
  -- include: pause.lua
  local pauseMs, pauseError = updateFailoverPause(KEYS[#KEYS], now)
  if pauseMs or pauseError then -- gopher-lua, which test servers use, miscompiles "x = not a and not b"
    useFastPath = false
  end
end
local valueSuffix = now .. ':' .. now .. ':' .. label -- 'FENCE:SINCE:LABEL'

local replies = {}
for i = 1, #ARGV - COMMON_ARGS do
  local offset, ownerPrefix = (i - 1) * KEYS_PER_LOCK, ARGV[COMMON_ARGS + i]
  local isAcquired = false
  if useFastPath then
    -- The counter is written first. If a lock appears again, its counter equals now, so its holder isn't overwritten.
    local oldCounter = redis.pcall('SET', KEYS[offset + COUNTER], now, 'PX', FENCE_TTL_MS, 'GET')
    if not oldCounter or (#oldCounter == #now and oldCounter < now) then -- an error reply has length 0
      isAcquired = not redis.pcall('SET', KEYS[offset + LOCK], ownerPrefix .. valueSuffix, 'PX', ttlMs).err
    else
      local previousFence = fenceAheadOfClock(oldCounter, now)
      if previousFence then -- restore it for acquire.lua
        writeCounter(KEYS[offset + COUNTER], previousFence, now)
      end
    end
  end
  if isAcquired then
    replies[i] = now
  else
    local keys = {unpack(KEYS, offset + 1, offset + KEYS_PER_LOCK)}
    replies[i] = runSingle(acquire, keys, {ownerPrefix, ttlMs, label, deadline, waitOptions})
  end
end
return replies
