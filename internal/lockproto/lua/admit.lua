-- Part of share and unshare, after group.lua. It lets sharers in, and serves the line.
local lone -- the sharer that has the lock alone
if value and string.sub(value, 5, 5) ~= '*' then
  lone, last = string.match(value, '^lk1:([^:]*~%d+):(%d+):%d+:')
  count, last = lone and 1 or 0, tonumber(last or '') -- a sharer uses none of the fences that a hand-off reserves
end

local function freeSlot()
  return lone and 1 or (string.find(slots, '0', 1, true) or #slots + 1) - 1
end

-- fits returns whether an owner can have the lock beside its holders.
local function fits(owner)
  local n = tonumber(string.match(owner, '~(%d+)$') or '')
  if paused or not value then
    return not paused
  elseif not n or not (slots or lone) then
    return false
  end
  n = n == 0 and 10000 or n
  return count < n and freeSlot() < n
end

-- foundGroup makes the lone sharer the first member of a group.
local function foundGroup()
  local left, now = redis.call('PTTL', KEYS[1]), redis.call('TIME') -- in this order, so that the end is never early
  redis.call('DEL', KEYS[5], KEYS[6])
  putHold(lone, now[1] * 1000 + math.floor(now[2] / 1000) + left, holdOf(lone, value), KEYS[5], KEYS[6], left)
  founded, slots, lone = nextFence() .. ':' .. us, '1', nil
end

-- enter makes a sharer that fits a holder, and returns its fence and its slot.
local function enter(owner, label, ttl)
  if lone then
    foundGroup()
  end
  local fence = nextFence()
  local hold = fence .. ':' .. us .. ':' .. label
  count = count + 1
  if not value then
    value, lone = 'lk1:' .. owner .. ':' .. hold, owner
    redis.call('SET', KEYS[1], value, 'PX', ttl)
    return fence, 0
  end
  local slot = freeSlot()
  size = string.match(owner, '~(%d+)$')
  markSlot(slot, '1')
  putHold(owner, ms + ttl, slot .. ':' .. hold, KEYS[5], KEYS[6], storeGroup(ms + ttl))
  return fence, slot
end

local function leaveLine(owner)
  redis.pcall('HDEL', KEYS[4], owner)
  redis.pcall('ZREM', KEYS[3], owner)
end

-- serve gives the lock to the first owners of the line for as long as they fit, and passes over those that are dead. It
-- returns true if me is next, or no owner waits. The message to every 128th new holder asks its client to go on, and
-- after 1024 places a newcomer may be faster.
local function serve(me)
  local served = 0
  for _ = 1, 1024 do
    local line = peek('ZRANGE', KEYS[3], '0', '0')
    local owner = line ~= '' and line[1]
    if not owner or owner == me then
      return true
    end
    local isSharer, isFitting = string.find(owner, '~%d+$'), fits(owner)
    local place = peek('HGET', KEYS[4], owner) or ''
    local deadline, grant, n, at = string.match(place, '^(%d+):(%d+):(%d+):()')
    local wake = deadline and string.sub(place, at, at + n - 1)
    local isAlive = deadline and tonumber(deadline) >= tonumber(us)
    if isAlive and isSharer and not isFitting then
      return false
    elseif isAlive and (wake == '' or hears(wake, owner)) then
      if not isSharer then
        value = isFitting and select(5, handoff(last or counter())) or value
        return false
      end
      local fence, slot = enter(owner, string.sub(place, at + n), grant)
      served = served + 1
      if wake ~= '' then
        local others = 's' .. slot .. (served == 128 and '+:' or ':')
        tell(wake, owner, 'g:lk1:' .. owner .. ':' .. fence .. ':' .. us .. ':' .. others .. KEYS[1])
      end
    end
    leaveLine(owner)
    if served == 128 then
      return false
    end
  end
  return true
end
