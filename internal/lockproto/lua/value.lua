-- Part of state and line.
-- valueOf reads the first 1024 bytes of a key with the function 'call', because a key of another program may have
-- megabytes. Without the right to GETRANGE, it reads the whole key.
local isRanged
if redis.acl_check_cmd then
  isRanged = redis.acl_check_cmd('GETRANGE', KEYS[1], '0', '0')
else -- before Redis 7
  local reply = redis.pcall('GETRANGE', KEYS[1], 0, 0)
  isRanged = type(reply) == 'string' or string.sub(reply.err, 1, 9) == 'WRONGTYPE'
end
local function valueOf(call, key)
  if isRanged then
    return call('GETRANGE', key, 0, 1023)
  end
  local value = call('GET', key)
  return type(value) == 'string' and string.sub(value, 1, 1024) or value
end
