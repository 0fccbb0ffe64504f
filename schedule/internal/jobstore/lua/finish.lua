-- finish: record the end of an attempt.
-- flags:   allow-oom
--
-- Guarantees:
--   * Only the most recently claimed attempt is added to the history, and only once.
--   * The request is idempotent. Resending it with other arguments can cancel the retry or mark the tick as done.
--   * A stop request appears in the history and prevents a retry, even if the scheduler never saw it.
--   * A failure is recorded even if Redis has lost its claim, unless Redis knows of a later attempt.
-- Replies (Receipt in attempts.go):
local SUPERSEDED    = 0 -- another attempt has started since, or Redis has lost the claim
local RECORDED      = 1
local REPORTED_LOST = 2 -- replaces either reply if another scheduler has reported the attempt as lost

local stateKey     = KEYS[1]        -- hash; see state.lua
local historyKey   = KEYS[2]        -- list of finished attempts, newest first
local fence        = ARGV[1]        -- the fencing token, which identifies this attempt
local kind         = ARGV[2]        -- 'tick' or 'trigger' (a manual run)
local number       = ARGV[3]        -- the tick's time in ms, or the trigger's ID
local outcome      = ARGV[4]        -- such as 'ok' or 'failed'
local errorText    = ARGV[5]        -- or ''
local isDone       = ARGV[6] == '1' -- the run counts as done, whatever its outcome
local isIncomplete = ARGV[6] == '0' -- the opposite: the run is left for another attempt
local historyLimit = ARGV[7]
local keyTtlMs     = ARGV[8]
local zonedTick    = ARGV[9]        -- 'LAST_MS TICK_MS LOCAL_TIME' if the job has a time zone, or ''
local retryDelayMs = ARGV[10]       -- '' if the scheduler won't retry
local outputNote   = ARGV[11] or '' -- 'STARTED_US REASON': why Redis may have no output, or ''
local failure      = ARGV[12] or '' -- 'STARTED_US ENDED_US SCHEDULER' if the scheduler's last attempt failed, or ''
local previousTick = ARGV[13] or '0' -- the tick before this one in ms; may be '0' if that is done
-- include: numbers.lua
-- include: state.lua
-- include: gap.lua

local runName = kind .. ' ' .. number
local attempt = fence .. ' ' .. runName .. ' ' -- the trailing space makes prefix matches exact
local running = redis.call('HGET', stateKey, 'run') or '' -- 'FENCE KIND NUMBER STARTED_US SCHEDULER'
local wasReportedLost = hasPrefix(redis.call('HGET', stateKey, 'reported') or '', attempt)
local isPendingTick = kind == 'tick' and readDoneUntilMs(stateKey) < tonumber(number)

-- 1. If Redis has lost the claim of a failed run, restore it, or the run would look like a success. A done tick has
-- to wait until join.lua has restored the job.
local endedUs
if failure ~= '' and running == '' then
  local startedUs, failedUs, failedOn = string.match(failure, '^(%d+) (%d+) (.*)$')
  local last = redis.call('HGET', stateKey, 'last')
  local started = redis.call('HGET', stateKey, 'started')
  local ended = redis.call('HGET', stateKey, 'ended')
  local endedFence = tonumber(string.match(ended or '', '^%d+') or '0') -- a leader uses one token for many runs
  local hasLaterAttempt = endedFence > tonumber(fence) or (tonumber(started or '') or 0) * 1000 > tonumber(startedUs)
  local isReady = isDone and last and not isPendingTick or isIncomplete and isPendingTick
  if isReady and ended ~= attempt and not hasLaterAttempt then
    running = attempt .. startedUs .. ' ' .. failedOn
    endedUs = failedUs
  end
end

-- 2. An attempt that isn't in progress gets no history entry.
if not hasPrefix(running, attempt) then
  local lastEnded = redis.call('HGET', stateKey, 'ended') or '' -- 'FENCE KIND NUMBER '
  if lastEnded == attempt then -- the request was resent
    if retryDelayMs == '' then
      redis.call('HDEL', stateKey, 'retry')
    end
    if isDone then
      redis.call('HDEL', stateKey, 'cut')
      if isPendingTick then
        markTickDone(stateKey, number, zonedTick, previousTick)
      end
    end
    redis.call('PEXPIRE', stateKey, keyTtlMs) -- gives a following WAIT a write to wait for
    return wasReportedLost and REPORTED_LOST or RECORDED
  end

  -- If Redis has no trace of this tick or a later one, it has lost the claim. Record that the tick is incomplete.
  local lastEndedTickMs = tonumber(string.match(lastEnded, ' tick (%d+)') or '0')
  local isClaimLost = isPendingTick and running == '' and lastEndedTickMs < tonumber(number)
  if isClaimLost and isIncomplete then
    redis.call('HSET', stateKey, 'ended', attempt, 'cut', attempt)
    redis.call('PEXPIRE', stateKey, keyTtlMs)
  end
  return wasReportedLost and REPORTED_LOST or SUPERSEDED
end

-- 3. Add the history entry: 'FENCE KIND NUMBER STARTED_US ENDED_US OUTCOME SCHEDULER[\nERROR]'.
local nowUs, nowMs = serverTime()
local attemptAndStart, scheduler = string.match(running, '^(%d+ %a+ %d+ %d+) (.*)$')
local entry = attemptAndStart .. ' ' .. (endedUs or nowUs) .. ' ' .. outcome .. ' ' .. scheduler
local stopRequest = redis.call('HGET', stateKey, 'stop') or '' -- 'KIND NUMBER US JSON\nNOTE'
local stoppedRun, stopNote = string.match(stopRequest, '^(%a+ %d+) [^\n]*\n(.*)$')
local wasStopped = stoppedRun == runName
if wasStopped and not string.find(errorText, stopNote, 1, true) then
  errorText = errorText == '' and stopNote or stopNote .. '; ' .. errorText
end
if errorText ~= '' then
  entry = entry .. '\n' .. errorText
end
redis.call('LPUSH', historyKey, entry)
redis.call('LTRIM', historyKey, 0, historyLimit - 1)
redis.call('PEXPIRE', historyKey, keyTtlMs)

-- 4. Make this the last finished attempt.
if isDone and isPendingTick then
  markTickDone(stateKey, number, zonedTick, previousTick)
end
redis.call('HSET', stateKey, 'ended', attempt, 'outcome', attempt .. outcome)
if outputNote ~= '' then
  redis.call('HSET', stateKey, 'output', outputNote)
end
redis.call('HDEL', stateKey, 'run', 'lost', 'retry', 'cut')
if isIncomplete then
  redis.call('HSET', stateKey, 'cut', attempt)
end
if retryDelayMs ~= '' and not wasStopped then
  redis.call('HSET', stateKey, 'retry', fence .. ' ' .. formatInt(nowMs + retryDelayMs))
end
redis.call('PEXPIRE', stateKey, keyTtlMs)
return wasReportedLost and REPORTED_LOST or RECORDED
