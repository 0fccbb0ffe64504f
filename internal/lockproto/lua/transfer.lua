-- transfer: give a hold a new fence, and a new owner with a new TTL. It passes a lock to a ticket, adopts a ticket,
-- restores a ticket after an adoption has failed, and raises the fence of a sharer.
-- flags:
-- KEYS:    as in share, for a mutex too
-- ARGV:    1 'lk1:' new owner ':'  2 TTL in ms  3 label  4 not after, as in acquire
--          5 'lk1:' owner ':'; if that is the new owner too, only the fence changes  6 a fence that the new one exceeds
--          7 'restore' if the new owner is the ticket that the owner has adopted. A ticket that names its end lives until then.
-- Returns: {'slot', fence, us, slot}    the new owner has the hold
--          0                            neither owner has it
--          {'paused', '', ms left, us}  a ticket is not adopted now, because a former primary may have let another do so
--          {'late', us}                 not after has passed
--          1 or {us}                    for 'restore', as in release
-- Keeps:   the lock is never free in between, and the hold keeps its slot. Asking again is harmless.
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
if ARGV[4] ~= '0' and tonumber(us) > tonumber(ARGV[4]) then
  return {'late', us}
end
-- include: pause.lua
-- include: keep.lua
-- include: hold.lua
local value = peek('GET', KEYS[1])
-- include: handoff.lua
-- include: group.lua
local to, from, ttl = string.sub(ARGV[1], 5, -2), string.sub(ARGV[5], 5, -2), ARGV[2]
local isRestore = ARGV[7] == 'restore'
local ticketEnd = isRestore and string.match(to, '^ticket%.(%d+)_')
if ticketEnd then
  ttl = string.format('%.0f', math.max(ticketEnd - ms, 1))
end
local hold, till = holdOf(to, value, KEYS[5], KEYS[6], ms) -- first: a late request may have given the former owner another slot
local isDone = hold and to ~= from
if not hold then
  hold, till = holdOf(from, value, KEYS[5], KEYS[6], ms)
end
local slot, fence, rest = string.match(hold or '', '^(%d+):(%d+):(.*)$')
if isRestore and (isDone or not slot) then
  return {us}
elseif not slot then
  return 0
elseif isDone then
  prolong(to, hold, till, ttl, value, KEYS[1], KEYS[5], KEYS[6], ms)
  return {'slot', fence, us, tonumber(slot)}
elseif paused and string.sub(from, 1, 7) == 'ticket.' then
  return {'paused', '', paused, us}
end

last = math.max(till and counter() or 0, tonumber(fence), tonumber(ARGV[6])) -- a holder alone gives reserved fences back
fence = nextFence()
local fresh = fence .. ':' .. (to == from and rest or us .. ':' .. ARGV[3])
if not till and to == from then
  redis.call('SET', KEYS[1], ARGV[1] .. fresh, 'KEEPTTL')
elseif not till then
  redis.call('SET', KEYS[1], ARGV[1] .. fresh, 'PX', ttl)
elseif to == from then
  putHold(to, till, slot .. ':' .. fresh, KEYS[5], KEYS[6], storeGroup(0))
else
  redis.call('HDEL', KEYS[6], from)
  redis.call('ZREM', KEYS[5], from)
  putHold(to, ms + ttl, slot .. ':' .. fresh, KEYS[5], KEYS[6], storeGroup(ms + ttl))
end
return isRestore and 1 or {'slot', fence, us, tonumber(slot)}
