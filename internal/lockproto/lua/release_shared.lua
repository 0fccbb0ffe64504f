-- unshare: release for a sharer, see hold.lua. It also gives up the place of any owner, and serves those behind it.
-- flags:   allow-oom
-- KEYS:    as in share
-- ARGV:    1 'lk1:' owner ':'  2 '' unless the counter has to be written again: a hand-off has reserved fences, or the
--          hold was long  3 a fence: the hold ends only if it has this one
-- Returns: 1 or {us}, as release
-- Keeps:   only this owner's hold ends, and only once. The lock lives no longer than the holds that remain.
local call, sub = redis.call, string.sub
local value, mine = redis.pcall('GET', KEYS[1]), ARGV[1]

-- The common cases come first, as in share: no owner waits.
if value and not value.err and ARGV[2] == '' and not ARGV[3] and call('EXISTS', KEYS[3]) == 0 then
  local isGroup = sub(value, 1, 5) == 'lk1:*'
  if not isGroup and sub(value, 1, #mine) == mine then
    call('DEL', KEYS[1])
    return 1
  end
  local owner = sub(mine, 5, -2)
  local till, slot = string.match(isGroup and call('HGET', KEYS[6], owner) or '', '^(%d+):(%d+)')
  local latest = till and sub(value, -#till)
  local t = till ~= latest and call('TIME') -- the latest hold is not over, since the lock still exists
  if till and (not t or t[1] * 1000 + t[2] / 1000 < till + 1) then
    call('HDEL', KEYS[6], owner)
    call('ZREM', KEYS[5], owner)
    latest = t and latest or call('ZRANGE', KEYS[5], '-1', '-1', 'WITHSCORES')[2]
    if not latest then
      call('DEL', KEYS[1])
      return 1
    end
    local at = string.find(value, ' holders ', 1, true) + 9 + slot
    value = sub(value, 1, at - 1) .. '0' .. sub(value, at + 1, -#till - 1) .. latest
    if redis.pcall('SET', KEYS[1], value, 'PXAT', latest).err then -- Redis 6.0
      t = call('TIME')
      call('SET', KEYS[1], value, 'PX', math.max(1, latest - t[1] * 1000 - math.floor(t[2] / 1000)))
    end
    return 1
  end
end

local t = redis.call('TIME')
local us, owner = t[1] .. string.sub('000000' .. t[2], -6), string.sub(mine, 5, -2)
-- include: pause.lua
-- include: keep.lua
-- include: hold.lua
value = peek('GET', KEYS[1])
-- include: handoff.lua
-- include: group.lua
-- include: admit.lua
local hold, till = holdOf(owner, value, KEYS[5], KEYS[6], ms)
local fence = hold and string.match(hold, '^%d+:(%d+):')
if ARGV[3] and ARGV[3] ~= fence then
  return {us}
elseif not hold then
  leaveLine(owner)
elseif till then
  dropHolder(owner)
  if isChanged then
    storeGroup(0)
  end
  last = math.max(counter(), tonumber(fence))
else
  redis.call('DEL', KEYS[1]) -- first: after that, Redis 6.2 lets a script write although the memory is full
  value, lone, count, last = false, nil, 0, tonumber(fence)
end
if hold then
  keep(KEYS[2], last, us)
end
serve()
return hold and 1 or {us}
