-- Part of the scripts that know sharers.
-- A sharer is an owner that ends in '~N'. It may enter while fewer than N hold the lock, and all of them are sharers.
-- '~0' is a reader, for which N is 10000. One sharer alone holds the lock as a mutex is held, with slot 0. With the
-- second, they become a group, which lasts until the last one has left:
--   lock     'lk1:*~N:FENCE:SINCE:several holders SLOTS END'. N is that of the sharer that entered last, FENCE is the
--            group's own, SLOTS has a 1 for each slot in use, and END is the latest end of a hold. The key expires then.
--   ends     sorted set: the holders, by the server time in ms at which their hold ends
--   holders  hash: 'END:SLOT:FENCE:SINCE:LABEL' for each
-- ends and holders count only while the lock is a group's. They live until END, rounded up to 100 s, or longer.

-- peek runs a reading command, and returns '' for a key of another type.
local function peek(...)
  local reply = redis.pcall(...)
  if type(reply) ~= 'table' or not reply.err then
    return reply
  end
  return string.sub(reply.err, 1, 9) == 'WRONGTYPE' and '' or redis.call(...)
end

-- holdOf returns 'SLOT:FENCE:SINCE:LABEL' of an owner's hold, and in a group also its end; or nil if the owner does not
-- have the lock at the time ms.
local function holdOf(owner, value, ends, holders, ms)
  if not value then
    return nil
  elseif string.sub(value, 1, #owner + 5) == 'lk1:' .. owner .. ':' then
    return '0:' .. string.sub(value, #owner + 6)
  elseif string.sub(value, 1, 5) == 'lk1:*' and string.find(owner, '~', 1, true) and redis.call('ZRANK', ends, owner) then
    local till, hold = string.match(redis.call('HGET', holders, owner) or '', '^(%d+):(.*)$')
    if till and tonumber(till) >= ms then
      return hold, tonumber(till)
    end
  end
end

-- putHold writes the hold of a member of a group, whose lock has left ms to live.
local function putHold(owner, till, hold, ends, holders, left)
  local digits, ttl = string.format('%.0f', till), string.format('%.0f', left + 101000)
  redis.call('ZADD', ends, digits, owner)
  redis.call('PEXPIRE', ends, ttl)
  redis.call('HSET', holders, owner, digits .. ':' .. hold)
  redis.call('PEXPIRE', holders, ttl)
end

-- prolong lets a hold that holdOf has found last for at least ttl. It always writes, because WAIT waits for the last write.
local function prolong(owner, hold, till, ttl, value, lock, ends, holders, ms)
  if not till then
    redis.call('PEXPIRE', lock, string.format('%.0f', math.max(redis.call('PTTL', lock), tonumber(ttl))))
    return value
  end
  local head, latest = string.match(value, '^(.* )(%d+)$')
  latest = math.max(tonumber(latest), ms + ttl)
  local left = string.format('%.0f', latest - ms)
  redis.call('PEXPIRE', lock, left) -- first: after that, Redis 6.2 lets a script write although the memory is full
  value = head .. string.format('%.0f', latest)
  redis.call('SET', lock, value, 'KEEPTTL')
  putHold(owner, math.max(till, ms + ttl), hold, ends, holders, left)
  return value
end
