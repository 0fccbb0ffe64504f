-- restore: load whole keys from database rows. stage.lua handles keys that are too large for one request.
-- flags:
--
-- Guarantees:
--   * If the mapping names hash fields, a replaced hash keeps its unmapped fields.
--   * A replaced key keeps its TTL unless ttlMs is set.
-- Reply: for each data key, 1 if it was written, or 0 if the mode excludes it.
local command      = ARGV[1] -- creates a key: SET, HSET, SADD, RPUSH or ZADD
local ttlMs        = ARGV[2] -- or '0'
local mode         = ARGV[3] -- 'replace', 'create' or 'guard'; see writable.lua
local FIELDS_ARG   = 4       -- length-prefixed lists: the mapped hash fields, then the command's arguments for each key
-- For example, '2 name age 4 name Ann age 7' maps two fields, and writes both to the only key.

-- KEYS are the data keys. In 'guard' mode, the job's versions hash and deleted set follow.
local dataKeyCount = mode == 'guard' and #KEYS - 2 or #KEYS
-- include: writable.lua

local PTTL_NO_KEY = -2

local policy = readWritePolicy(mode, KEYS)
local fieldCount = tonumber(ARGV[FIELDS_ARG])
local mappedFields = {unpack(ARGV, FIELDS_ARG + 1, FIELDS_ARG + fieldCount)}
local keepsUnmappedFields = command == 'HSET' and #mappedFields > 0

local written = {}
local listArg = FIELDS_ARG + 1 + fieldCount -- the position of the current key's length prefix
for i = 1, dataKeyCount do
  local key, argCount = KEYS[i], tonumber(ARGV[listArg])
  local oldTtlMs = redis.call('PTTL', key)
  local exists = oldTtlMs ~= PTTL_NO_KEY
  if isWritable(policy, key, exists) then
    if exists and keepsUnmappedFields and redis.call('TYPE', key).ok == 'hash' then
      redis.call('HDEL', key, unpack(mappedFields))
    elseif exists then
      redis.call('DEL', key)
    end
    if argCount > 0 then -- otherwise the database has no value for the key
      redis.call(command, key, unpack(ARGV, listArg + 1, listArg + argCount))
    end
    if ttlMs ~= '0' then
      redis.call('PEXPIRE', key, ttlMs)
    elseif oldTtlMs > 0 then
      redis.call('PEXPIRE', key, string.format('%.0f', oldTtlMs))
    end
    written[i] = 1
  else
    written[i] = 0
  end
  listArg = listArg + 1 + argCount
end
return written
