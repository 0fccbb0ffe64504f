-- share: acquire for a sharer, see hold.lua.
-- flags:
-- KEYS:    1 lock  2 fence counter  3 line  4 places  5 ends  6 holders  (7 see pause.lua)
-- ARGV:    as in acquire
-- Returns: fence, or 'fence:slot'         taken; the fence is also the server's time in us
--          {'slot', fence, us, slot, n}   taken; n is the N of the sharer that entered before, or nil
--          the others as in acquire; in a group, ms left is that of the hold that ends first. If there is room
--          for this owner but a writer is first in the line, a sixth value is the label of that writer.
-- Keeps:   what acquire keeps. There are never more holders than the largest N among them, and no slot has two.
local t = redis.call('TIME')
local us = #t[2] == 6 and t[1] .. t[2] or t[1] .. string.sub('000000' .. t[2], -6)
local bound = ARGV[4]
if bound ~= '0' and (#us > #bound or #us == #bound and us > bound) then
  return {'late', us}
end
-- include: pause.lua
-- include: keep.lua
local call, find, sub = redis.call, string.find, string.sub
local value, mine = redis.pcall('GET', KEYS[1]), ARGV[1]
local owner = sub(mine, 5, -2)

-- The common cases come first: no owner waits, and the lock is free, or its group has the same N and a free slot. They
-- avoid patterns and numbers, each of which costs about as much as a command.
local till, first, at, blank
if value and not value.err then
  local mark, n = string.match(mine, '(~(%d+):)', -7)
  first = sub(value, 1, 5 + #mark) == 'lk1:*' .. mark and find(value, ' holders ', 1, true)
  if first then
    till, n = string.format('%d', sub(us, 1, -4) + ARGV[2]), n == '0' and 10000 or n + 0
    first, blank = first + 9, #value - #till
    at = find(value, '0', first, true) or blank
    at = at < blank and at or blank
    at = at - first < n and blank - first <= n and sub(value, blank, blank) == ' ' and at -- till is wrong on 32 bits
  end
end
if (at or not value) and not paused and call('EXISTS', KEYS[3]) == 0 then
  local last = redis.pcall('SET', KEYS[2], us, 'PX', 'FENCE_TTL', 'GET')
  if last and not (#last == #us and last < us) then -- the counter is not behind the clock
    last = type(last) == 'string' and tonumber(last) or 0 -- Redis 6.0 refuses the command, and never gets to PXAT
    if last >= tonumber(us) and last < 9e15 then
      keep(KEYS[2], last, us)
    end
  elseif not value then
    call('SET', KEYS[1], mine .. us .. ':' .. us .. ':' .. ARGV[3], 'PX', ARGV[2])
    return us
  elseif call('ZADD', KEYS[5], 'NX', till, owner) == 1 then
    local latest, slot = sub(value, blank + 1), string.format(':%d', at - first)
    local ends = till > latest and till or latest
    call('SET', KEYS[1], sub(value, 1, at - 1) .. '1' .. (at < blank and sub(value, at + 1, blank) or ' ') .. ends, 'PXAT', ends)
    call('HSET', KEYS[6], owner, till .. slot .. ':' .. us .. ':' .. us .. ':' .. ARGV[3])
    if sub(ends, 1, -6) ~= sub(latest, 1, -6) then
      call('PEXPIRE', KEYS[5], ARGV[2] + 101000)
      call('PEXPIRE', KEYS[6], ARGV[2] + 101000)
    end
    return us .. slot
  end
end

-- include: hold.lua
value = peek('GET', KEYS[1])
-- include: join.lua
-- include: handoff.lua
-- include: group.lua
-- include: admit.lua
local former = slots and size or lone and string.match(lone, '~(%d+)$')

local function granted(fence, slot)
  leaveLine(owner)
  serve()
  return {'slot', fence, us, slot, former}
end

local hold, till = holdOf(owner, value, KEYS[5], KEYS[6], ms)
if hold then -- it was handed over, or the Redis client has sent the request twice
  value = prolong(owner, hold, till, ARGV[2], value, KEYS[1], KEYS[5], KEYS[6], ms)
  if lone then
    keep(KEYS[2], last, us)
  end
  local slot, fence = string.match(hold, '^(%d+):(%d+):')
  return granted(fence, tonumber(slot))
end
if slots and redis.call('ZRANK', KEYS[5], owner) then -- its time is over, or an error has left half of its hold
  dropHolder(owner)
  if isChanged then
    storeGroup(0)
  end
end
local isNext, before, line = serve(owner), nil, nil
if ARGV[5] and not (isNext and fits(owner)) then
  before, line = join(owner, ARGV[5], ARGV[3], ARGV[6])
  isNext = before == 0 -- it may have waited longer than the others, inside its process
end
if isNext and fits(owner) then
  return granted(enter(owner, ARGV[3], ARGV[2]))
end

local word, left = 'held', slots and endAt('0') - ms or redis.call('PTTL', KEYS[1])
if ARGV[5] and not before then
  word, before = 'full', line
elseif paused and (not value or slots or lone) then
  word, left = 'paused', paused
elseif line == 1 then
  local writer = string.match(value or '', '^lk1:([^:~]+):')
  if writer then
    tell(string.match(ARGV[5], '^%d+:%d+:%d+:[01]:(.*)$'), writer, 'w:lk1:' .. writer .. ':' .. KEYS[1])
  end
end
local reply = {word, value or '', slots and math.max(left, 0) or left, us, before}
local head = value and fits(owner) and peek('ZRANGE', KEYS[3], '0', '0')[1]
if head and not string.find(head, '~%d+$') then
  local place = peek('HGET', KEYS[4], head) or ''
  local n, at = string.match(place, '^%d+:%d+:(%d+):()')
  reply[5], reply[6] = before or 0, n and string.sub(place, at + n)
end
return reply
