-- control: pause, resume, trigger or forget a job, cancel its trigger or skip its ticks, and notify the schedulers.
-- flags:   allow-oom
--
-- Guarantees:
--   * A resumed job doesn't catch up on the ticks that it missed while paused.
--   * At most one trigger is pending: a new one replaces an unclaimed one.
--   * A cancellation names its trigger, so it can't affect a later one, and it is idempotent.
--   * Forgetting a job deletes its state and history, but not its lock.
-- Reply: the server time in microseconds, which is also a trigger's ID, or 0 if the trigger to cancel isn't pending.
local stateKey   = KEYS[1] -- hash; see state.lua
local historyKey = KEYS[2]
local action     = ARGV[1] -- 'pause', 'resume', 'trigger', 'cancel', 'skip' or 'forget'
local details    = ARGV[2] -- JSON, after the trigger's ID for 'cancel'; for 'skip', the last time to skip, in ms
local channel    = ARGV[3]
local job        = ARGV[4]
local keyTtlMs   = ARGV[5]
-- include: numbers.lua
-- include: state.lua
-- include: pausing.lua

local nowUs, nowMs = serverTime()
if action == 'pause' then
  redis.call('HSET', stateKey, 'pause', details)
elseif action == 'trigger' then
  redis.call('HSET', stateKey, 'trigger', nowUs .. ' ' .. details)
elseif action == 'cancel' then
  local triggerPrefix = string.match(details, '^%S+ ')
  if hasPrefix(redis.call('HGET', stateKey, 'trigger') or '', triggerPrefix) then
    redis.call('HDEL', stateKey, 'trigger') -- first: before 7.0, a full Redis rejects HSET as a script's first write
    redis.call('HSET', stateKey, 'canceled', details)
  elseif not hasPrefix(redis.call('HGET', stateKey, 'canceled') or '', triggerPrefix) then
    return 0
  end
elseif action == 'skip' then
  skipTicks(stateKey, tonumber(details))
elseif action == 'forget' then
  redis.call('DEL', stateKey, historyKey)
else -- 'resume'
  if redis.call('HEXISTS', stateKey, 'pause') == 1 then
    resumeJob(stateKey, nowMs)
  end
end

-- Record a resume even if the job wasn't paused. Redis may have lost the pause, and no scheduler may restore it now.
if action == 'pause' or action == 'resume' then
  local previousUs = parseSwitched(redis.call('HGET', stateKey, 'switched'))
  writeSwitched(stateKey, action == 'pause', previousUs, nowUs)
end
redis.call('PEXPIRE', stateKey, keyTtlMs)
redis.pcall('PUBLISH', channel, job) -- best effort, because schedulers also poll
return nowUs
