-- claim: record that the holder of a job's lock is starting an attempt, unless it must not start.
-- flags:
--
-- Guarantees:
--   * A tick (scheduled time) that is done never starts again, except to retry the last finished attempt.
--   * A tick that a fast clock has skipped may start once that clock is corrected (gap.lua).
--   * A guarded job's tick is done once it is claimed. A leader job's tick is done when it finishes (finish.lua).
--   * A run that an operator has stopped never starts again.
--   * An attempt that never finished is recorded as lost by the next claim.
--   * The request is idempotent.
-- Replies:
--   {'run', startedUs}   the caller must run the job
--   {'done'}             the tick or trigger is already done, was skipped or stopped, or has reached maxLostRuns
--   {'paused'}           the job is paused, which blocks ticks and their retries, but not triggers
--   {'early', ms}        the run can't start for this long
--   {'lost'}             the caller doesn't hold the lock
local lockKey       = KEYS[1]  -- string: 'lk1:OWNER:...'
local stateKey      = KEYS[2]  -- hash; see state.lua
local historyKey    = KEYS[3]  -- list, newest first: 'FENCE KIND NUMBER STARTED_US ENDED_US OUTCOME SCHEDULER[\nERROR]'
local owner         = ARGV[1]  -- the lock's owner token, followed by '.N' after an in-process handoff
local fence         = ARGV[2]  -- the fencing token, which identifies this attempt
local kind          = ARGV[3]  -- 'tick' or 'trigger' (a manual run)
local number        = ARGV[4]  -- the tick's time in ms, or the trigger's ID
local mode          = ARGV[5]  -- 'guarded' or 'leader'
local minIntervalMs = ARGV[6]  -- since the start of the previous attempt
local maxEarlyMs    = ARGV[7]  -- how far a tick may be ahead of the server's clock
local scheduler     = ARGV[8]  -- the caller's label
local historyLimit  = ARGV[9]
local keyTtlMs      = ARGV[10]
local maxLostRuns   = ARGV[11] -- a leader job gives up on a tick after this many consecutive lost runs
local zonedTick     = ARGV[12] -- 'LAST_MS TICK_MS LOCAL_TIME' if the job has a time zone, or ''
local failedFence   = ARGV[13] -- the fencing token of the attempt to retry, or ''
local previousTick  = ARGV[14] or '0' -- the tick before this one in ms; may be '0' if that is done
-- include: numbers.lua
-- include: state.lua
-- include: gap.lua

local isTick = kind == 'tick'

-- 1. The caller must hold the lock.
local holder = string.match(redis.call('GET', lockKey) or '', '^lk1:([^:]+):')
local isHolder = holder and (owner == holder or hasPrefix(owner, holder .. '.'))
if not isHolder then
  return {'lost'}
end
local nowUs, nowMs = serverTime()

-- 2. A duplicate request gets the original reply.
local running = redis.call('HGET', stateKey, 'run') or '' -- 'FENCE KIND NUMBER STARTED_US SCHEDULER'
local runName = kind .. ' ' .. number
local attempt = fence .. ' ' .. runName .. ' ' -- the trailing space makes prefix matches exact
if hasPrefix(running, attempt) then
  redis.call('PEXPIRE', stateKey, keyTtlMs) -- gives a following WAIT a write to wait for
  return {'run', string.match(running, '^%d+', #attempt + 1)}
end

-- 3. The run must not be stopped or paused.
local stopRequest = redis.call('HGET', stateKey, 'stop') or '' -- 'KIND NUMBER US JSON\nNOTE'
local stoppedRun, stopNote = string.match(stopRequest, '^(%a+ %d+) [^\n]*\n(.*)$')
if stoppedRun == runName then
  return {'done'}
end
-- Only the last finished attempt can be retried. An empty failedFence never matches.
local isRetry = redis.call('HGET', stateKey, 'ended') == failedFence .. ' ' .. runName .. ' '
if isRetry then
  redis.call('HDEL', stateKey, 'retry') -- even if a pause blocks the retry below
end
if isTick and redis.call('HEXISTS', stateKey, 'pause') == 1 then
  return {'paused'}
end

-- gapAfterClaim returns what is left of the gap once the tick has started, or nil if the gap doesn't let it start.
local function gapAfterClaim(tickMs)
  local afterMs, beforeMs = readGap(stateKey)
  local hasClockGoneBack = beforeMs > nowMs + tonumber(maxEarlyMs)
  if not hasClockGoneBack or tickMs < afterMs or tickMs >= beforeMs then
    return nil
  end
  if tickMs == afterMs then -- it has started before, so only a leader may repeat it, if it was interrupted
    local unfinished = redis.call('HGET', stateKey, 'run') or redis.call('HGET', stateKey, 'cut') or ''
    if mode ~= 'leader' or string.match(unfinished, '^%d+ (%a+ %d+)') ~= runName then
      return nil
    end
  end
  return formatGap(tickMs, beforeMs)
end

-- 4. Unless this is a retry, the run must be pending and due.
local remainingGap -- set if the tick is in the gap
if not isRetry then
  local isDone
  if isTick then
    local tickMs = tonumber(number)
    local missedMs = tonumber(redis.call('HGET', stateKey, 'missed') or '') or 0
    isDone = math.max(readDoneUntilMs(stateKey), missedMs) >= tickMs
    if isDone then
      remainingGap = gapAfterClaim(tickMs)
      isDone = not remainingGap
    end
  else
    local pendingTrigger = redis.call('HGET', stateKey, 'trigger') or '' -- 'NUMBER JSON'
    isDone = not hasPrefix(pendingTrigger, number .. ' ')
  end
  if isDone then
    return {'done'}
  end
end
local lastStartMs = tonumber(redis.call('HGET', stateKey, 'started') or '') or 0
local waitMs = 0
if isTick then
  waitMs = tonumber(number) - tonumber(maxEarlyMs) - nowMs
end
if lastStartMs <= nowMs then -- otherwise the clock was set back
  waitMs = math.max(waitMs, lastStartMs + tonumber(minIntervalMs) - nowMs)
end
if waitMs > 0 and not isRetry then
  return {'early', formatInt(waitMs)}
end

-- 5. If another attempt is unfinished, its scheduler crashed or lost the lock. Move it to the history.
local attemptAndStart, lostScheduler = string.match(running, '^(%d+ %a+ %d+ %d+) (.*)$')
if attemptAndStart then
  local entry = attemptAndStart .. ' ' .. nowUs .. ' lost ' .. lostScheduler
  local lostRun = string.match(running, '^%d+ (%a+ %d+)')
  if lostRun == stoppedRun then
    entry = entry .. '\n' .. stopNote
  end
  redis.call('LPUSH', historyKey, entry)
  redis.call('LTRIM', historyKey, 0, historyLimit - 1)
  redis.call('PEXPIRE', historyKey, keyTtlMs)
  redis.call('HDEL', stateKey, 'run')

  -- Leaders repeat a lost tick, so without a limit, one tick could crash every leader in turn.
  if isTick and mode == 'leader' then
    local lostRuns = redis.call('HINCRBY', stateKey, 'lost', 1)
    if lostRuns >= tonumber(maxLostRuns) then
      redis.call('HDEL', stateKey, 'lost')
      markTickDone(stateKey, number, zonedTick, previousTick)
      if remainingGap then
        redis.call('HSET', stateKey, 'gap', remainingGap)
        redis.call('HDEL', stateKey, 'cut') -- or the tick would look interrupted
      end
      return {'done'}
    end
  end
end

-- 6. Record the claim.
redis.call('HSET', stateKey, 'run', attempt .. nowUs .. ' ' .. scheduler, 'started', formatInt(nowMs))
if stoppedRun then -- the request was for another run
  redis.call('HDEL', stateKey, 'stop')
end
if not isRetry then
  if not isTick then
    redis.call('HDEL', stateKey, 'trigger')
  elseif remainingGap then
    redis.call('HSET', stateKey, 'gap', remainingGap)
  elseif mode == 'guarded' then
    markTickDone(stateKey, number, zonedTick, previousTick)
  end
end
redis.call('PEXPIRE', stateKey, keyTtlMs)
return {'run', nowUs}
