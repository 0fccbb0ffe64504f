-- Reading keys that another program may have created with a different type.

-- readOrEmpty runs a read command, and returns '' if the key has the wrong type. It raises any other error, such as an
-- ACL denial, by repeating the command: an unreadable key must not be mistaken for a missing one.
local function readOrEmpty(...)
  local reply = redis.pcall(...)
  if type(reply) ~= 'table' or not reply.err then
    return reply
  end
  if string.sub(reply.err, 1, 9) == 'WRONGTYPE' then
    return ''
  end
  return redis.call(...)
end
