-- miss: record that a job's ticks have missed their catch-up deadline.
-- flags:   allow-oom
--
-- Guarantee: a tick is either recorded here or started by claim.lua, even if schedulers have different deadlines.
-- Reply: 1, or 0 if a run has started since the caller read the state, or Redis has lost the job.
local stateKey      = KEYS[1] -- hash; see state.lua
local tickMs        = ARGV[1] -- the latest missed tick
local seenStartedMs = ARGV[2] -- 'started' as the caller read it, or '0'

if redis.call('EXISTS', stateKey) == 0 then
  return 0
end
if (tonumber(redis.call('HGET', stateKey, 'started') or '') or 0) ~= tonumber(seenStartedMs) then
  return 0
end
if (tonumber(redis.call('HGET', stateKey, 'missed') or '') or 0) < tonumber(tickMs) then
  redis.call('HSET', stateKey, 'missed', tickMs)
end
return 1
