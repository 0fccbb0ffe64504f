-- Running a single-lock script as part of a batch.

-- runSingle calls script(keys, args), where keys are those of acquire.lua, and returns its reply. It returns false if
-- the client must send a separate request for this lock: the script failed, or a long wait queue could make it slow.
local function runSingle(script, keys, args)
  local MAX_WAITERS = 8
  local queueKey = keys[3]
  local queueLength = redis.pcall('ZCARD', queueKey)
  if type(queueLength) ~= 'number' or queueLength > MAX_WAITERS then
    return false
  end
  local ok, reply = pcall(script, keys, args)
  if not ok or (type(reply) == 'table' and reply.err) then
    return false
  end
  return reply
end
