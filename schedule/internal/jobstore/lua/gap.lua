-- Include for advancing 'last', and for the ticks that this skips. Requires numbers.lua and state.lua.
--
-- A clock that jumps ahead skips ticks. Once it is corrected their times come again, but they are before 'last'. The
-- field 'gap' ('AFTER_MS BEFORE_MS') says that no tick strictly between these times has started, so they may still run.
-- Each one that starts becomes AFTER_MS. An outage looks like a jump and leaves a gap too, which stays in the past.

local MIN_GAP_MS = 30000 -- MaxAhead in package schedulerules; a shorter stall ends by itself

-- parseGap returns the bounds of a gap, or zeros if it is missing or malformed.
local function parseGap(value)
  local afterMs, beforeMs = string.match(value or '', '^(%d+) (%d+)$')
  return tonumber(afterMs or '0'), tonumber(beforeMs or '0')
end

local function formatGap(afterMs, beforeMs)
  return formatInt(afterMs) .. ' ' .. formatInt(beforeMs)
end

-- readGap returns the stored gap, without the ticks that an operator's action or a catch-up deadline has skipped.
-- parseState in state.go does the same.
local function readGap(stateKey)
  local afterMs, beforeMs = parseGap(redis.call('HGET', stateKey, 'gap'))
  local since = redis.call('HGET', stateKey, 'since')
  local missed = redis.call('HGET', stateKey, 'missed')
  return math.max(afterMs, tonumber(since or '') or 0, tonumber(missed or '') or 0), beforeMs
end

-- recordGap stores a new gap. The previous one is kept for as long as it had lasted, so that a run that overruns on
-- the fast clock doesn't erase the jump.
local function recordGap(stateKey, afterMs, beforeMs)
  local oldAfterMs, oldBeforeMs = readGap(stateKey)
  local lengthMs, ageMs = beforeMs - afterMs, beforeMs - oldBeforeMs
  if lengthMs > MIN_GAP_MS and lengthMs + ageMs > oldBeforeMs - oldAfterMs then
    redis.call('HSET', stateKey, 'gap', formatGap(afterMs, beforeMs))
  end
end

-- markTickDone advances 'last' to the tick, or to a zoned tick's LAST_MS (see state.lua). It never moves it back.
local function markTickDone(stateKey, tickMs, zonedTick, previousTickMs)
  local doneUntilMs = readDoneUntilMs(stateKey)
  if doneUntilMs >= tonumber(tickMs) then
    return
  end
  redis.call('HSET', stateKey, 'last', string.match(zonedTick, '^%d+') or tickMs)
  if zonedTick ~= '' then
    redis.call('HSET', stateKey, 'local', zonedTick)
  end
  if doneUntilMs > 0 and tonumber(previousTickMs) > doneUntilMs then
    recordGap(stateKey, doneUntilMs, tonumber(tickMs))
  end
end
