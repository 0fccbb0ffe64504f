-- line: read locks and their wait queues.
-- flags: no-writes
--
-- Replies: {now, lock, ...}, where each lock is {value, ttlMs, queueLength, owner, waitingSince, entry, owner, ...}
--   now, value   as in state.lua
--   owner        a waiter, in queue order
--   entry        its field in the waiters hash (see queue.lua), or nil
local KEYS_PER_LOCK = 3 -- on a cluster, all keys are in one hash slot
local maxWaiters = ARGV[1] -- for each lock

-- include: value.lua

-- call runs a read command, and returns false if it fails. The first error other than WRONGTYPE is saved in
-- firstError, and becomes the script's reply.
local firstError
local function call(command, ...)
  local reply = redis.pcall(command, ...)
  local err = type(reply) == 'table' and reply.err
  if not err then
    return reply
  end
  if string.find(err, "user executing the script can't", 1, true) then -- before 7.2, Redis doesn't name the command
    err = "NOPERM this user may not run '" .. command .. "' in a script"
  end
  if string.sub(err, 1, 9) ~= 'WRONGTYPE' then
    firstError = firstError or err
  end
  return false
end

local useGetRange = mayUseGetRange(KEYS[1])
local time = call('time') or {'', ''}
local now = time[1] .. string.sub('000000' .. time[2], -6)
local reply = {now}
for i = 1, #KEYS, KEYS_PER_LOCK do
  local lockKey, queueKey, waitersKey = KEYS[i], KEYS[i + 1], KEYS[i + 2]
  local value = readTruncated(call, lockKey, useGetRange) or ''
  local ttlMs = call('pttl', lockKey)
  local exists = ttlMs ~= -2
  local lock = {exists and value, ttlMs, call('zcard', queueKey) or 0}
  if maxWaiters ~= '0' then
    local queue = call('zrange', queueKey, 0, maxWaiters - 1, 'WITHSCORES') or {}
    for j = 1, #queue, 2 do
      local owner, waitingSince = queue[j], queue[j + 1]
      lock[#lock + 1] = owner
      lock[#lock + 1] = waitingSince
      lock[#lock + 1] = call('hget', waitersKey, owner)
    end
  end
  reply[#reply + 1] = lock
end
if firstError then
  return {err = firstError}
end
return reply
