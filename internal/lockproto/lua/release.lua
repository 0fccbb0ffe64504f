-- release: give up whatever an owner has: the lock, which goes to the next in the line, or a place there.
-- flags:   allow-oom
-- KEYS:    1 lock  2 fence counter  3 line  4 places  (5 see pause.lua)
-- ARGV:    1 'lk1:' owner ':'
--          2 the last fence that was used, or '' if the lock's value has it, and the counter still knows it
--          3 to wait again in the same step: 'lk1:' new owner ':'  4 TTL in ms  5 label
--          6 not after, for that only, or 0  7 place (see join.lua)  8 since, as in acquire
-- Returns: 1                                released; the lock is free or has another owner
--          {us}                             the owner did not have the lock (any more); its place in the line is gone
--          {us, 'shared'}                   the same, and sharers have the lock: unshare may let more of the line in
--          {fence, us, last, others}        released, and taken again: the client was next
--          {'held', value, ms left, us, n}  released, and the client waits again, with n before it
-- Keeps:   only this owner's lock is released. Reserved fences that the owner has not used are free again.
local value = redis.pcall('GET', KEYS[1])
local mine = ARGV[1]
local ours = type(value) == 'string' and string.sub(value, 1, #mine) == mine
if not ours and type(value) == 'table' and string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
  return value
end
local used = ARGV[2]
if ours and used ~= '' then
  local first = string.match(value, '^lk1:[^:]*:(%d+):')
  if tonumber(used) < tonumber(first) then -- from an earlier grant to this owner
    used = ''
  end
end
if ours and used == '' and not ARGV[3] and redis.call('EXISTS', KEYS[3]) == 0 then -- no waiters
  redis.call('DEL', KEYS[1])
  return 1
end
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
if not ours then
  redis.pcall('HDEL', KEYS[4], string.sub(mine, 5, -2))
  local hadPlace = redis.pcall('ZREM', KEYS[3], string.sub(mine, 5, -2)) == 1 and not ARGV[3]
  if hadPlace and type(value) == 'string' and string.find(value, '^lk1:[^:]*~') and redis.call('EXISTS', KEYS[3]) == 1 then
    return {us, 'shared'}
  end
  return {us}
end

-- include: pause.lua
-- include: keep.lua
-- include: join.lua
-- include: handoff.lua

local again, before
if ARGV[3] and not paused and (ARGV[6] == '0' or tonumber(us) <= tonumber(ARGV[6])) then
  again = string.sub(ARGV[3], 5, -2)
  local ok
  ok, before = pcall(join, again, ARGV[7], ARGV[5], ARGV[8])
  if not ok then -- a key that is no line must not keep the owner from giving the lock up
    again = nil
  end
end
local last_used = used ~= '' and used or string.match(value, '^lk1:[^:]*:(%d+):')
local to, first, last, others, now, left
if not paused then -- otherwise the waiters get it after the pause
  to, first, last, others, now, left = handoff(tonumber(last_used), again, ARGV[5], ARGV[4])
end
if not to then
  redis.call('DEL', KEYS[1]) -- first: after that, Redis 6.2 lets a script write although the memory is full
  if used ~= '' then
    keep(KEYS[2], tonumber(used), us)
  end
  return 1
end
if not again then
  return 1
end
if to == again then
  return {first, us, last, others}
end
return {'held', now, tonumber(left), us, before}
