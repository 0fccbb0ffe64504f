-- Part of join and control.
-- KEYS[1] is the state of a job. Its field 'switched' is 'US paused' or 'US resumed'. US grows with each change.
local function readSwitched(text)
  local at, how = string.match(text or '', '^(%d+) (%a+)$')
  return tonumber(at or '0'), how == 'paused'
end

local function setSwitched(before, us, isPaused)
  redis.call('HSET', KEYS[1], 'switched', string.format('%.0f', math.max(before + 1, tonumber(us))) .. (isPaused and ' paused' or ' resumed'))
end

-- skipTicks marks all ticks up to a time in ms as done.
local function skipTicks(ms)
  redis.call('HSET', KEYS[1], 'since', string.format('%.0f', ms))
  if (tonumber(redis.call('HGET', KEYS[1], 'last') or '') or 0) < ms then
    redis.call('HSET', KEYS[1], 'last', string.format('%.0f', ms))
  end
end

-- resume ends a pause as of a time in ms.
local function resume(ms)
  redis.call('HDEL', KEYS[1], 'pause')
  skipTicks(ms)
end
