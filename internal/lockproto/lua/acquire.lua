-- acquire: take a free lock that has no waiters; otherwise say which owner has it, and wait in line.
-- flags:
-- KEYS:    1 lock  2 fence counter  3 line  4 places  (5 see pause.lua)
-- ARGV:    1 'lk1:' owner ':'  2 TTL in ms  3 label
--          4 not after: server time in us after which this request must not run, or 0
--          5 place (see join.lua); absent if the client does not wait
--          6 since: server time in us at which its wait began; absent: now
-- Returns: fence                            taken; the fence is also the server's time in us
--          {fence, us}                      taken; the counter was ahead of the clock
--          {fence, us, last, others}        taken, with all fences up to last; others is 1 if another owner waits
--          {'held', value, ms left, us}     another owner has it; value is '' for a key that is no string
--          {'held', value, ms left, us, n}  the same, and n are before this owner in the line
--          {'full', value, ms left, us, n}  the same, and the line has n places and takes no more
--          {'paused', '', ms left, us}      it is free, but not granted for ms left; or with n, as above
--          {'late', us}                     not after has passed
-- Keeps:   waiters that live are served before newcomers: if the lock is free beside a line, because its holder
--          has expired, the first of the line gets it, whichever client asks. (Behind 1024 dead waiters in a row, a
--          newcomer may be faster.)
--          A fence grows with every grant, by the counter, and by the clock if the counter was lost.
--          Asking again is harmless: the owner keeps the lock, which lives longer, or its place in the line.
-- The digits are compared as text: converting and padding them would cost 1 us.
local t = redis.call('TIME')
local us = #t[2] == 6 and t[1] .. t[2] or t[1] .. string.sub('000000' .. t[2], -6)
local bound = ARGV[4]
if bound ~= '0' and (#us > #bound or #us == #bound and us > bound) then
  return {'late', us}
end

-- If the script fails half-way, for example for a missing right, the counter must know the fence of every lock. So
-- all reads come before the first SET, and only SET comes between that and the counter's.
-- include: pause.lua
local mine = ARGV[1]
local alone = redis.call('EXISTS', KEYS[3]) == 0
local free, last
if not alone then
  free = not paused and redis.call('EXISTS', KEYS[1]) == 0
elseif not paused and redis.call('SET', KEYS[1], mine .. us .. ':' .. us .. ':' .. ARGV[3], 'PX', ARGV[2], 'NX') then
  -- A number in place of 'FENCE_TTL' would cost 2 us, because Lua formats it in each call.
  last = redis.pcall('SET', KEYS[2], us, 'PX', 'FENCE_TTL', 'GET')
  if not last or #last == #us and last < us then
    return us
  end
end

-- include: keep.lua

if last then -- the lock is ours, and the counter was not behind the clock
  if type(last) == 'table' then
    if not string.find(last.err, 'syntax error', 1, true) then
      return last
    end
    last = redis.call('GET', KEYS[2]) -- Redis 6.0 does not know SET with GET, and has written nothing
    redis.call('SET', KEYS[2], us, 'PX', 'FENCE_TTL')
  end
  last = tonumber(last or 0) or 0
  if not (last >= tonumber(us) and last < 9e15) then -- not a fence of ours, or nan
    return us
  end
  local fence = keep(KEYS[2], last + 1, us)
  redis.call('SET', KEYS[1], mine .. fence .. ':' .. us .. ':' .. ARGV[3], 'PX', ARGV[2])
  return {fence, us}
end

-- include: join.lua
-- include: handoff.lua

local owner = string.sub(mine, 5, -2)
if free then
  local to, fence, last, others = handoff(counter(), owner, ARGV[3], ARGV[2])
  if not to then
    fence, last = give(owner, ARGV[3], ARGV[2], counter() + 1)
    redis.pcall('HDEL', KEYS[4], owner)
    redis.pcall('ZREM', KEYS[3], owner)
    others = redis.call('EXISTS', KEYS[3])
  end
  if not to or to == owner then
    return {fence, us, last, others}
  end
end

local value = redis.pcall('GET', KEYS[1])
if type(value) == 'table' then
  if string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
    return value
  end
  value = ''
elseif value and string.sub(value, 1, #mine) == mine then
  -- The owner has the lock already: it was handed over, or the Redis client has sent the request twice.
  if redis.call('PTTL', KEYS[1]) < tonumber(ARGV[2]) then
    redis.call('PEXPIRE', KEYS[1], ARGV[2])
  end
  redis.pcall('HDEL', KEYS[4], owner)
  redis.pcall('ZREM', KEYS[3], owner)
  local fence = string.match(value, '^lk1:[^:]*:(%d+):')
  local last = string.format('%.0f', math.max(counter(), tonumber(fence)))
  return {fence, us, last, redis.call('EXISTS', KEYS[3])}
end

local left = redis.call('PTTL', KEYS[1])
local word, n = 'held', nil
if not value then
  word, left = 'paused', paused
end
if ARGV[5] then
  local before, line = join(owner, ARGV[5], ARGV[3], ARGV[6])
  if not before then
    word, n = 'full', line
  else
    n = before
    local holder = line == 1 and value and string.match(value, '^lk1:([^:]+):')
    if holder then
      tell(string.match(ARGV[5], '^%d+:%d+:%d+:[01]:(.*)$'), holder, 'w:lk1:' .. holder .. ':' .. KEYS[1])
    end
  end
end
return {word, value or '', left, us, n}
