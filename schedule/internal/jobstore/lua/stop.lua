-- stop: ask a run's scheduler to stop it.
-- flags:   allow-oom
--
-- Guarantees:
--   * The request names its run, so it can't stop a later one.
--   * The tick is marked as done immediately, so no scheduler repeats it.
--   * If a run is stopped twice, the first request is kept.
-- Replies:
--   'asked'   the request is stored
--   'over'    the run is neither in progress nor awaiting a retry
local stateKey  = KEYS[1] -- hash; see state.lua
local kind      = ARGV[1] -- 'tick' or 'trigger' (a manual run)
local number    = ARGV[2] -- the tick's time in ms, or the trigger's ID
local details   = ARGV[3] -- JSON
local note      = ARGV[4] -- text for the history entry
local scheduler = ARGV[5] -- the label of the run's scheduler
local channel   = ARGV[6]
local job       = ARGV[7]
local keyTtlMs  = ARGV[8]
-- include: numbers.lua
-- include: state.lua

local runPrefix = kind .. ' ' .. number .. ' '

-- 1. Find the attempt that is in progress or awaiting a retry. It must belong to this run.
local running = redis.call('HGET', stateKey, 'run') -- 'FENCE KIND NUMBER STARTED_US SCHEDULER'
local awaitingRetry
if not running and redis.call('HGET', stateKey, 'retry') then
  awaitingRetry = redis.call('HGET', stateKey, 'ended') -- 'FENCE KIND NUMBER '
end
local fence, afterFence = string.match(running or awaitingRetry or '', '^(%d+) (.*)$')
if not fence or not hasPrefix(afterFence, runPrefix) then
  return 'over'
end

-- 2. Put a waiting run back in progress, so that finish.lua or the next claim adds the stop to the history.
local nowUs = serverTime()
if awaitingRetry then
  redis.call('HSET', stateKey, 'run', fence .. ' ' .. runPrefix .. nowUs .. ' ' .. scheduler)
  redis.call('HDEL', stateKey, 'retry', 'ended')
end

-- 3. Store the request as 'KIND NUMBER US JSON\nNOTE', and mark the tick as done.
if not hasPrefix(redis.call('HGET', stateKey, 'stop') or '', runPrefix) then
  redis.call('HSET', stateKey, 'stop', runPrefix .. nowUs .. ' ' .. details .. '\n' .. note)
end
if kind == 'tick' and readDoneUntilMs(stateKey) < tonumber(number) then
  redis.call('HSET', stateKey, 'last', number)
end
redis.call('PEXPIRE', stateKey, keyTtlMs)
redis.pcall('PUBLISH', channel, job) -- best effort, because schedulers also poll
return 'asked'
