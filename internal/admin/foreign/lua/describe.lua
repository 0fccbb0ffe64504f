-- describe: read each key's type and TTL, and a clue from which formats.go identifies the lock library and the holder.
-- flags:   no-writes
--
-- Values in no known lock format are never returned, because they may be application data. Only TIME, PTTL and GET
-- are required. Since Redis 7, other commands are tried only if the ACL permits them, which keeps ACL LOG clean.
--
-- Reply: {NOW_US, {TTL_MS, TYPE, CLUE, COUNT}, ...}. TYPE and CLUE are '' if unknown.
--   TYPE    CLUE                               COUNT
--   string  a lock's first 1024 bytes, or ''   0
--   hash    'MODE HOLDER' of the first holder  holders, or -1 if the fields can't be read
--   zset    '__write__' for a write lock       members
local keys = KEYS -- on Redis Cluster, all in one hash slot

local MAX_HOLDERS = 1000
local MAX_FIELD_BYTES = 100 -- how much of a hash field is matched against a holder's format
local NO_SUCH_KEY = -2 -- from PTTL

-- tryCommand runs an optional command, and returns its reply. It returns nil for a key of another type, and nil, true
-- if the command is denied. Redis 6 can't be asked in advance, so a command that failed there isn't tried again.
local denied = {}
local function tryCommand(command, ...)
  if redis.acl_check_cmd then
    local commandExists, isAllowed = pcall(redis.acl_check_cmd, command, ...)
    denied[command] = not (commandExists and isAllowed)
  end
  if denied[command] then
    return nil, true
  end
  local reply = redis.pcall(command, ...)
  if type(reply) == 'table' and reply.err then
    denied[command] = string.sub(reply.err, 1, 9) ~= 'WRONGTYPE'
    return nil, denied[command]
  end
  return reply
end

-- Each reader returns CLUE and COUNT, or nil unless the key has the reader's type.

-- Lockkeeper stores 'lk1:...', and ShedLock 'ADDED:TIME@HOST'.
local function readString(key)
  local value, isDenied = tryCommand('GETRANGE', key, '0', '1023')
  if isDenied then
    value, isDenied = tryCommand('GET', key)
  end
  if isDenied then
    redis.call('GET', key) -- fails the script with the server's error
  end
  if not value then
    return nil
  end
  local isLock = string.sub(value, 1, 4) == 'lk1:' or string.sub(value, 1, 6) == 'ADDED:'
  return isLock and string.sub(value, 1, 1024) or '', 0
end

-- Redisson stores 'CLIENT:THREAD' = reentry count. A read-write lock also has mode = 'read' or 'write', and its
-- writer's field ends in ':write'.
local function readHash(key)
  local mode = tryCommand('HGET', key, 'mode') -- false for a hash without that field, nil if the command failed
  local fieldCount, isDenied = tryCommand('HLEN', key)
  if not fieldCount then
    local isUnreadableHash = isDenied and mode ~= nil
    if isUnreadableHash then
      return '', -1
    end
    return nil
  end

  local isReadWriteLock = mode == 'read' or mode == 'write'
  local maxFields = isReadWriteLock and 1 + MAX_HOLDERS or 1
  if fieldCount > maxFields then
    return '', 0
  end
  local fields = tryCommand('HGETALL', key)
  if not fields then
    return '', -1
  end

  local seen, holderCount = {}, 0
  local firstHolder -- in sort order
  for i = 1, #fields, 2 do
    local field, reentryCount = fields[i], fields[i + 1]
    if field ~= 'mode' then
      local holder, suffix = string.match(string.sub(field, 1, MAX_FIELD_BYTES), '^([%x-]+:[%x-]+)(.*)$')
      local isHolder = holder and (suffix == '' or suffix == ':write') and string.find(reentryCount, '^[1-9]%d*$')
      if not isHolder then
        return '', 0
      end
      if not firstHolder or holder < firstHolder then
        firstHolder = holder
      end
      if not seen[holder] then -- a writer that also reads has two fields
        seen[holder] = true
        holderCount = holderCount + 1
      end
    end
  end
  if not firstHolder then
    return '', 0
  end
  return (mode or '') .. ' ' .. firstHolder, holderCount
end

-- Symfony stores a write lock as the holder's token and '__write__', with equal scores.
local function readSortedSet(key)
  local memberCount = tryCommand('ZCARD', key)
  if not memberCount then
    return nil
  end
  local scored = memberCount <= 2 and tryCommand('ZRANGE', key, '0', '1', 'WITHSCORES') or {}
  local hasMarker = scored[1] == '__write__' or scored[3] == '__write__'
  local hasEqualScores = scored[2] == scored[#scored]
  return hasMarker and hasEqualScores and '__write__' or '', memberCount
end

local readers = {
  {keyType = 'string', read = readString},
  {keyType = 'hash', read = readHash},
  {keyType = 'zset', read = readSortedSet},
}

local function describe(key)
  local ttlMs = redis.call('PTTL', key)
  if ttlMs == NO_SUCH_KEY then
    return {ttlMs, '', '', 0}
  end
  -- If TYPE is denied, the first reader that succeeds reveals the type.
  local typeReply = tryCommand('TYPE', key)
  for _, reader in ipairs(readers) do
    if not typeReply or typeReply.ok == reader.keyType then
      local clue, count = reader.read(key)
      if clue then
        return {ttlMs, reader.keyType, clue, count}
      end
    end
  end
  return {ttlMs, typeReply and typeReply.ok or '', '', 0}
end

local time = redis.call('TIME')
local nowUs = time[1] .. string.sub('000000' .. time[2], -6)
local reply = {nowUs}
for i, key in ipairs(keys) do
  reply[i + 1] = describe(key)
end
return reply
