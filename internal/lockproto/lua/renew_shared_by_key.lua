-- resharekey: one step of reshare, on one key, for a cluster that is moving the slot and refuses several keys.
-- flags:   allow-oom
-- KEYS:    1 the key of the step
-- ARGV:    1 the step  2 'lk1:' owner ':' slot ':'  3 TTL in ms  4 group and 5 end, as 'find' has returned them
-- Steps:   'find' on the lock renews a sharer that is alone. For a group, 'ends', 'holders' and 'lock' follow.
-- Returns: 1 done; 0 the owner does not have this slot; {group, end} after 'find' for a group
-- Keeps:   what reshare keeps, also if other scripts run between the steps. They remove holds by ends, and let the lock
--          live as long as ends says, so ends comes first. ends and holders count only for the group that the lock has,
--          so the last step checks that this is still the same group.
local t = redis.call('TIME')
local ms, step, key = t[1] * 1000 + math.floor(t[2] / 1000), ARGV[1], KEYS[1]
local owner, proof = string.match(ARGV[2], '^lk1:([^:]*):(.*)$')
local till = tonumber(ARGV[5]) or ms + ARGV[3]

local function digits(n)
  return string.format('%.0f', n)
end

-- lengthen lets the key live for at least left ms. It comes before other writes: after it, Redis 6.2 lets a script
-- write although the memory is full.
local function lengthen(left)
  redis.call('PEXPIRE', key, digits(math.max(redis.call('PTTL', key), left)))
end

if step == 'ends' then
  local rank = redis.call('ZRANK', key, owner) -- the documented rights have no ZSCORE
  local former = rank and tonumber(redis.call('ZRANGE', key, rank, rank, 'WITHSCORES')[2]) or 0
  if former < ms then
    return 0
  end
  lengthen(till - ms + 101000)
  redis.call('ZADD', key, digits(math.max(former, till)), owner)
  return 1
elseif step == 'holders' then
  local former, hold = string.match(redis.call('HGET', key, owner) or '', '^(%d+):(.*)$')
  if not former or tonumber(former) < ms or string.sub(hold, 1, #proof) ~= proof then
    return 0
  end
  lengthen(till - ms + 101000)
  redis.call('HSET', key, owner, digits(math.max(tonumber(former), till)) .. ':' .. hold)
  return 1
end

local value = redis.pcall('GET', key)
if type(value) == 'table' and string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
  return value
end
value = type(value) == 'string' and value or ''
local head, group, latest = string.match(value, '^(lk1:%*~%d+:(%d+:%d+):several holders [01]* )(%d+)$')
if step == 'find' and group then
  return {group, digits(till)}
elseif step == 'find' and proof == '0:' and string.sub(value, 1, #owner + 5) == 'lk1:' .. owner .. ':' then
  lengthen(till - ms)
  return 1
elseif step == 'lock' and group == ARGV[4] then
  lengthen(till - ms)
  redis.call('SET', key, head .. digits(math.max(tonumber(latest), till)), 'KEEPTTL')
  return 1
end
return 0
