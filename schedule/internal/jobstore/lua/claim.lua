-- claim: begin a run of a job, for the holder of its lock.
-- flags:
-- KEYS:    1 lock  2 state  3 runs
-- ARGV:    1 owner  2 fence  3 'tick' or 'trigger'  4 the tick in ms, or the number of the request
--          5 'leader' or 'guarded'  6 for how many ms the job rests from the start of a run
--          7 by how many ms a tick may be ahead of the server's clock  8 label of the process
--          9 how many runs are kept  10 life of the keys in ms
--          11 after how many unfinished runs in a row a leader's tick counts as done
--          12 the mark of the tick if its job has a time zone, or '': the new 'last', the tick, and its local time
--          13 the fence of the last attempt if this run repeats a failed one, or ''
-- Returns: {'run', us}      the caller does the run, which began then
--          {'done'}         the tick or request counts as done already
--          {'paused'}       the job's ticks are paused
--          {'early', ms}    it is too early by so many ms
--          {'lost'}         the lock on the server is not the caller's
-- Keeps:   a tick that is not later than the last one never runs again. A guarded tick becomes the last one with its
--          claim, a leader's tick when its run has finished. Repeating the request is harmless. The next claim
--          records an unfinished run as lost. Only the process that finished the last attempt can repeat a run.
--          A pause stops the retry of a tick, but no retry has to rest. A run that an operator has stopped never
--          begins again. 'stoppable' has the fence of a run whose process looks for such requests.
local held = string.match(redis.call('GET', KEYS[1]) or '', '^lk1:([^:]+):')
if not held or held ~= ARGV[1] and string.sub(ARGV[1], 1, #held + 1) ~= held .. '.' then
  return {'lost'}
end
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
local ms = tonumber(string.sub(us, 1, -4))
local run = redis.call('HGET', KEYS[2], 'run')
local id = ARGV[2] .. ' ' .. ARGV[3] .. ' ' .. ARGV[4] .. ' '
if run and string.sub(run, 1, #id) == id then
  redis.call('PEXPIRE', KEYS[2], ARGV[10]) -- a write for WAIT to wait for
  return {'run', string.match(run, '^%d+', #id + 1)}
end

local function isDone()
  if ARGV[12] ~= '' then
    redis.call('HSET', KEYS[2], 'local', ARGV[12])
  end
  redis.call('HSET', KEYS[2], 'last', string.match(ARGV[12], '^%d+') or ARGV[4])
end

local stopped, note = string.match(redis.call('HGET', KEYS[2], 'stop') or '', '^(%a+ %d+) [^\n]*(\n.*)$')
if stopped == ARGV[3] .. ' ' .. ARGV[4] then
  return {'done'}
end
local isTick = ARGV[3] == 'tick'
local isRetry = redis.call('HGET', KEYS[2], 'ended') == ARGV[13] .. ' ' .. ARGV[3] .. ' ' .. ARGV[4] .. ' '
if isRetry then
  redis.call('HDEL', KEYS[2], 'retry')
end
if isTick and redis.call('HEXISTS', KEYS[2], 'pause') == 1 then
  return {'paused'}
end
if isTick and not isRetry then
  if (tonumber(redis.call('HGET', KEYS[2], 'last') or '') or 0) >= tonumber(ARGV[4]) then
    return {'done'}
  end
elseif not isRetry then
  local asked = redis.call('HGET', KEYS[2], 'trigger') or ''
  if string.sub(asked, 1, #ARGV[4] + 1) ~= ARGV[4] .. ' ' then
    return {'done'}
  end
end
local started = tonumber(redis.call('HGET', KEYS[2], 'started') or '') or 0
local early = isTick and tonumber(ARGV[4]) - tonumber(ARGV[7]) - ms or 0
if started <= ms then -- else the clock has gone back
  early = math.max(early, started + tonumber(ARGV[6]) - ms)
end
if early > 0 and not isRetry then
  return {'early', string.format('%.0f', early)}
end

local head, who = string.match(run or '', '^(%d+ %a+ %d+ %d+) (.*)$')
if head then -- its process has died, or has lost the lock
  redis.call('LPUSH', KEYS[3], head .. ' ' .. us .. ' lost ' .. who .. (string.match(head, '^%d+ (%a+ %d+)') == stopped and note or ''))
  redis.call('LTRIM', KEYS[3], 0, ARGV[9] - 1)
  redis.call('PEXPIRE', KEYS[3], ARGV[10])
  redis.call('HDEL', KEYS[2], 'run')
  if isTick and ARGV[5] == 'leader' and redis.call('HINCRBY', KEYS[2], 'lost', 1) >= tonumber(ARGV[11]) then
    redis.call('HDEL', KEYS[2], 'lost')
    isDone()
    return {'done'}
  end
end
redis.call('HSET', KEYS[2], 'run', id .. us .. ' ' .. ARGV[8], 'started', string.sub(us, 1, -4), 'stoppable', ARGV[2])
if stopped then
  redis.call('HDEL', KEYS[2], 'stop')
end
if not isTick and not isRetry then
  redis.call('HDEL', KEYS[2], 'trigger')
elseif ARGV[5] == 'guarded' and not isRetry then
  isDone()
end
redis.call('PEXPIRE', KEYS[2], ARGV[10])
return {'run', us}
