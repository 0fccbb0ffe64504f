-- acquires: acquire for several locks of one client, in one request.
-- flags:
-- KEYS:    those of acquire, for each lock; not on a cluster
-- ARGV:    1 TTL in ms  2 label  3 not after  4 place, or ''  4+i 'lk1:' owner ':', for each lock
-- Returns: {reply of acquire, ...}; nil for a lock that has to be asked for alone, see single.lua
-- Keeps:   what acquire keeps. acquire runs for each lock, unless all are free and have no waiters: one command finds
--          that out, and each lock then takes two more. (A lock may be named twice: the second time its counter is not
--          behind the clock, and acquire finds the holder.)
local function acquire(KEYS, ARGV)
-- include: acquire.lua
end
-- include: single.lua
-- include: keep.lua

local ttl, label, bound, place = ARGV[1], ARGV[2], ARGV[3], ARGV[4] ~= '' and ARGV[4] or nil
local t = redis.call('TIME')
local us = #t[2] == 6 and t[1] .. t[2] or t[1] .. string.sub('000000' .. t[2], -6)
local busy = {}
for i = 1, #KEYS, 4 do
  busy[#busy + 1], busy[#busy + 2] = KEYS[i], KEYS[i + 2]
end
local free = #us == #bound and us <= bound and redis.call('EXISTS', unpack(busy)) == 0
local rest = us .. ':' .. us .. ':' .. label

local replies = {}
for i = 1, #ARGV - 4 do
  local k, owner, reply = 4 * i - 3, ARGV[4 + i], nil
  if free then
    local last = redis.pcall('SET', KEYS[k + 1], us, 'PX', 'FENCE_TTL', 'GET')
    if not last or type(last) == 'string' and #last == #us and last < us then
      reply = not redis.pcall('SET', KEYS[k], owner .. rest, 'PX', ttl).err and us
    elseif type(last) == 'string' then -- not behind the clock: acquire handles that
      last = tonumber(last) or 0
      if last >= tonumber(us) and last < 9e15 then
        keep(KEYS[k + 1], last, us)
      end
    end
  end
  replies[i] = reply or single(acquire, k, {owner, ttl, label, bound, place})
end
return replies
