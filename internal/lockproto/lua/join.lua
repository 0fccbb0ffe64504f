-- Part of acquire, release and share.

-- sweep removes the expired ones among 128 places of the line, from a rank on, and returns how many those were.
local function sweep(from, newcomer)
  local dead, now = {}, tonumber(us)
  for _, owner in ipairs(redis.call('ZRANGE', KEYS[3], from, from + 127)) do
    local deadline = string.match(redis.call('HGET', KEYS[4], owner) or '', '^%d+')
    if owner ~= newcomer and tonumber(deadline or 0) < now then
      dead[#dead + 1] = owner
    end
  end
  if dead[1] then
    redis.call('ZREM', KEYS[3], unpack(dead))
    redis.call('HDEL', KEYS[4], unpack(dead))
  end
  return #dead
end

-- join puts an owner in the line, or renews its place there. It returns how many are before it, and the length of the
-- line if the place is new and the line has a limit. If the line is full, it returns nil and the length.
--   place: 'LEASE:GRANT:LIMIT:HEARS:WAKE'
--     LEASE  ms until the place ends unless the client asks again; up to 10 times that far back in the line
--     GRANT  TTL in ms that a hand-off gives
--     LIMIT  how many places the line may have; 0: any number
--     HEARS  1 if the client listens on its channel, which is WAKE and the part of the owner before the dot
--   since: as in acquire
-- A place is stored as 'DEADLINE:GRANT:LENGTH:WAKE LABEL' without the blank. LENGTH is that of WAKE, and 0 if the
-- client does not listen.
local function join(owner, place, label, since)
  local lease, grant, limit, hears, wake = string.match(place, '^(%d+):(%d+):(%d+):([01]):(.*)$')
  if not since or tonumber(since) > tonumber(us) then
    since = us
  end
  local line
  local new = redis.call('ZADD', KEYS[3], 'NX', since, owner) == 1
  redis.call('PEXPIRE', KEYS[3], '60000')
  if new and limit ~= '0' then
    line = redis.call('ZCARD', KEYS[3])
    if line > tonumber(limit) then
      line = line - sweep(0, owner)
    end
    if line > tonumber(limit) and line > 128 then -- all of a long line would take too long, so the clock picks a part
      line = line - sweep(128 * (1 + tonumber(string.sub(us, -6)) % math.floor((line - 1) / 128)), owner)
    end
    if line > tonumber(limit) then
      redis.call('ZREM', KEYS[3], owner)
      return nil, line - 1
    end
  end
  local before = redis.call('ZRANK', KEYS[3], owner)
  local slow = math.min(1 + math.floor(before / 64), 10)
  if hears == '0' then
    wake = ''
  end
  redis.call('HSET', KEYS[4], owner,
    string.format('%.0f', tonumber(us) + tonumber(lease) * slow * 1000) .. ':' .. grant .. ':' .. #wake .. ':' .. wake .. label)
  redis.call('PEXPIRE', KEYS[4], '60000')
  return before, line
end
