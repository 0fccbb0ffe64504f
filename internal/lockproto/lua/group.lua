-- Part of share, unshare and transfer, after hold.lua, keep.lua and handoff.lua. It needs us, and value: that of the
-- lock, or false. It reads the group, removes up to 128 holders whose time is over, and has the functions that change it.
-- A slot is marked before its hold is written, and freed after its hold is gone. So an error half-way can cost a slot
-- until the group ends, but never gives one out twice.
local ms = tonumber(string.sub(us, 1, -4))
local size, founded, slots = string.match(value or '', '^lk1:%*~(%d+):(%d+:%d+):several holders ([01]*) %d+$')
local count, last, isChanged = 0, nil, false -- last is the last fence that was used, once that is known
if slots and redis.call('EXISTS', KEYS[5], KEYS[6]) == 2 then
  count = redis.call('ZCARD', KEYS[5])
else
  slots = nil
end

-- endAt returns the end of the hold at a rank of the group, and its owner.
local function endAt(rank)
  local entry = redis.call('ZRANGE', KEYS[5], rank, rank, 'WITHSCORES')
  return tonumber(entry[2] or 0), entry[1]
end

-- storeGroup writes the lock so that it lives until the latest end, and at least until a time in ms. It returns the time left.
local function storeGroup(atLeast)
  local till = math.max(endAt('-1'), atLeast)
  isChanged = false
  value = 'lk1:*~' .. size .. ':' .. founded .. ':several holders ' .. slots .. string.format(' %.0f', till)
  local left = math.max(till - ms, 1)
  redis.call('SET', KEYS[1], value, 'PX', string.format('%.0f', left))
  return left
end

local function markSlot(slot, mark)
  slots = string.sub(slots, 1, slot) .. mark .. string.sub(slots, slot + 2)
  slots = string.match(slots, '^.*1') or ''
end

-- dropHolder removes a member of the group. The lock is free after the last one.
local function dropHolder(owner)
  local slot = string.match(redis.call('HGET', KEYS[6], owner) or '', '^%d+:(%d+):')
  redis.call('HDEL', KEYS[6], owner)
  redis.call('ZREM', KEYS[5], owner)
  count, isChanged = count - 1, true
  if slot then
    markSlot(tonumber(slot), '0')
  end
  if count == 0 then
    redis.call('DEL', KEYS[1], KEYS[5], KEYS[6])
    value, slots, isChanged = false, nil, false
  end
end

local function nextFence()
  last = math.max((last or counter()) + 1, tonumber(us))
  return keep(KEYS[2], last, us)
end

for _ = 1, math.min(count, 128) do
  local till, owner = endAt('0')
  if till >= ms then
    break
  end
  dropHolder(owner)
end
if isChanged then
  storeGroup(0)
end
