-- Reading a lock's value for display. A key that belongs to another program can hold megabytes.

-- mayUseGetRange reports whether the user has the optional GETRANGE permission.
local function mayUseGetRange(key)
  if redis.acl_check_cmd then -- Redis 7 and later
    return redis.acl_check_cmd('GETRANGE', key, '0', '0')
  end
  local reply = redis.pcall('GETRANGE', key, 0, 0)
  return type(reply) == 'string' or string.sub(reply.err, 1, 9) == 'WRONGTYPE'
end

-- readTruncated returns the first 1024 bytes of a string key, or whatever call returns for an error. call is a
-- function like redis.pcall. A missing key reads as '' with GETRANGE, and as false without it.
local function readTruncated(call, key, useGetRange)
  local MAX_BYTES = 1024
  if useGetRange then
    return call('GETRANGE', key, 0, MAX_BYTES - 1)
  end
  local value = call('GET', key)
  return type(value) == 'string' and string.sub(value, 1, MAX_BYTES) or value
end
