-- Part of acquires and releases.
-- single runs the script for one lock, whose keys begin at KEYS[k], and returns its reply; or false if the lock needs
-- a request of its own: there was an error, or more than 8 wait for it, which can take the script some milliseconds.
local function single(run, k, args)
  local waiting = redis.pcall('ZCARD', KEYS[k + 2])
  if type(waiting) ~= 'number' or waiting > 8 then
    return false
  end
  local ok, reply = pcall(run, {KEYS[k], KEYS[k + 1], KEYS[k + 2], KEYS[k + 3]}, args)
  return ok and (type(reply) ~= 'table' or not reply.err) and reply
end
