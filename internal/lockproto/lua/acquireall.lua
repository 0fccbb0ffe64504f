-- acquireall: take several locks of any kind, if all are free and have no waiters; otherwise take none.
-- flags:
-- KEYS:    i lock  n+i line  2n+i fence counter, for each of n locks  (and one more, see pause.lua)
-- ARGV:    1 not after, as in acquire  3i-1 'lk1:' owner ':'  3i TTL in ms  3i+1 label, for each lock; the last three
--          also hold for all further locks
-- Returns: us                 taken; each fence is the server's time in us
--          {us, fence, ...}   taken; a counter was ahead of the clock
--          0                  nothing was taken
--          -1-i               the same, and the i-th lock has a holder; one that is wanted alone is named first
--          -1                 the Redis client has sent the request twice, and the owners may have their locks
-- Keeps:   what acquire keeps. A sharer that is alone has the value of a mutex, see hold.lua.
-- Each argument and each new string costs Redis about half as much as a command, so locks that are alike share theirs.
local call, try, KEYS, ARGV = redis.call, redis.pcall, KEYS, ARGV
local count = (#KEYS - #KEYS % 3) / 3
if call('EXISTS', unpack(KEYS, 1, 2 * count)) > 0 then
  local mine, held, shared
  for i = 1, count do
    mine = ARGV[3 * i - 1] or mine
    local value = try('GET', KEYS[i])
    if type(value) == 'string' and string.sub(value, 1, #mine) == mine then
      return -1
    elseif value and string.find(mine, '~', 1, true) then
      shared = shared or i
    elseif value then
      held = held or i
    end
  end
  held = held or shared
  return held and -1 - held or 0
end
local t = call('TIME')
local us = #t[2] == 6 and t[1] .. t[2] or t[1] .. string.sub('000000' .. t[2], -6)
-- include: pause.lua
local bound = ARGV[1]
if paused or bound ~= '0' and (#us > #bound or #us == #bound and us > bound) then
  return 0
end
-- include: keep.lua

-- All counters are written before the first lock, so that they know the fence of every lock after an error half-way.
local fences, behind
for i = 1, count do
  local counter = KEYS[2 * count + i]
  local last = try('SET', counter, us, 'PX', 'FENCE_TTL', 'GET')
  if not last or last == behind or #last == #us and last < us then
    behind = last
  elseif type(last) == 'table' then -- Redis 6.0, or a key of another type: acquire handles that
    return 0
  else
    last = tonumber(last) or 0
    if last >= tonumber(us) and last < 9e15 then
      fences = fences or {}
      fences[i] = keep(counter, last + 1, us)
    end
  end
end

local reply = fences and {us}
local mine, ttl, label, value
for i = 1, count do
  if ARGV[3 * i] then
    mine, ttl, label, value = ARGV[3 * i - 1], ARGV[3 * i], ARGV[3 * i + 1], nil
  end
  local fence = us
  if fences then
    fence, value = fences[i] or us, nil
    reply[i + 1] = fence
  end
  value = value or mine .. fence .. ':' .. us .. ':' .. label
  call('SET', KEYS[i], value, 'PX', ttl)
end
return reply or us
