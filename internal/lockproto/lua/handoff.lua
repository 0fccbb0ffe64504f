-- Part of the scripts that grant locks, after keep.lua.

-- counter returns the last fence that any owner may have used, or 0.
local function counter()
  local last = redis.pcall('GET', KEYS[2])
  if type(last) == 'table' and string.sub(last.err, 1, 9) ~= 'WRONGTYPE' then -- an unreadable counter may have any value
    last = redis.call('GET', KEYS[2])
  end
  last = type(last) == 'string' and tonumber(last) or 0
  if last >= 0 and last < 9e15 then
    return last
  end
  return 0
end

-- give makes an owner the holder, and reserves 65536 fences for the turns inside its process. It returns the first
-- and the last of them, and the lock's value.
local function give(owner, label, ttl, fence)
  fence = math.max(tonumber(us), fence)
  local first, last = string.format('%.0f', fence), keep(KEYS[2], fence + 65535, us)
  local value = 'lk1:' .. owner .. ':' .. first .. ':' .. us .. ':' .. label
  redis.call('SET', KEYS[1], value, 'PX', ttl)
  return first, last, value
end

-- tell sends a message to an owner's client.
local function tell(wake, owner, message)
  redis.pcall('PUBLISH', wake .. string.match(owner, '^[^.]*'), message)
end

-- hears returns whether an owner's client may get a message. It runs before PUBLISH, whose count comes too late: a
-- client that gets the message must have the lock. PUBLISH also does not count clients at a replica or at another
-- node of a cluster. If the server refuses to answer, any client may get it.
local function hears(wake, owner)
  local n = redis.pcall('PUBSUB', 'NUMSUB', wake .. string.match(owner, '^[^.]*'))
  if n.err or tonumber(n[2]) ~= 0 then
    return true
  end
  local info = redis.pcall('INFO', 'cluster')
  if type(info) == 'table' then -- a right is missing, or scripts can't ask, as on Redis Software and Redis Cloud
    return not string.find(info.err, 'section (', 1, true) -- a server without this section is no cluster
  end
  return not string.find(info, 'cluster_enabled:0', 1, true)
end

-- handoff gives the lock to the first owner of the line that lives, and tells its client. It returns the owner, its
-- first and last fence, 1 if there are more in the line, else 0, and the lock's value and TTL; or nil if none of the
-- first 1024 lives.
--   last: the last fence that any owner may have used
--   me, label, ttl: the owner that asks, or nil; if it is next, the reply tells it, and no message does
-- Nothing is deleted before it is overwritten, and the line changes after the lock, so an error half-way leaves a
-- lock that has an owner. An owner whose client can't be reached is passed over at once.
local function handoff(last, me, label, ttl)
  local line = redis.pcall('ZRANGE', KEYS[3], 0, 1)
  if line.err and string.sub(line.err, 1, 9) ~= 'WRONGTYPE' then -- another type is no line; a missing right is reported
    line = redis.call('ZRANGE', KEYS[3], 0, 1)
  end
  local passed = {}
  local to, first, others, value, grant
  for i = 1, 1024 do
    if i == 3 then
      line = redis.call('ZRANGE', KEYS[3], 0, 64)
    elseif i == 65 then
      line = redis.call('ZRANGE', KEYS[3], 0, 1024)
    end
    local owner = line[i]
    if not owner then
      break
    end
    passed[i] = owner
    local length = #line
    if i == 2 and length == 2 then
      length = redis.call('ZCARD', KEYS[3])
    end
    others = length > i and 1 or 0
    if owner == me then
      first, last, value = give(owner, label, ttl, last + 1)
      to, grant = owner, ttl
      break
    end
    local place = redis.pcall('HGET', KEYS[4], owner)
    if type(place) == 'table' and string.sub(place.err, 1, 9) ~= 'WRONGTYPE' then
      place = redis.call('HGET', KEYS[4], owner)
    end
    local deadline, n, at
    deadline, grant, n, at = string.match(type(place) == 'string' and place or '', '^(%d+):(%d+):(%d+):()')
    if deadline and tonumber(deadline) >= tonumber(us) then
      local wake = string.sub(place, at, at + tonumber(n) - 1)
      if wake == '' or hears(wake, owner) then
        first, last, value = give(owner, string.sub(place, at + #wake), grant, last + 1)
        if wake ~= '' then
          tell(wake, owner, 'g:lk1:' .. owner .. ':' .. first .. ':' .. us .. ':' .. others .. ':' .. KEYS[1])
        end
        to = owner
        break
      end
    end
  end
  if passed[1] then
    redis.pcall('HDEL', KEYS[4], unpack(passed))
    redis.call('ZREM', KEYS[3], unpack(passed))
  end
  return to, first, last, others, value, grant
end
