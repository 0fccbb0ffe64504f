-- line: the holders of these locks, and the owners that wait for them, the next one first.
-- flags:   no-writes
-- KEYS:    3i-2 lock  3i-1 line  3i places, for each lock; on a cluster all of one slot
-- ARGV:    1 how many places to return of each line, at most
-- Returns: {us, {value, ms left, length, owner, since, place, owner, ...}, ...}; value is as in state, and place as
--          join.lua keeps it, or nil

-- ask runs a reading command, and returns false for a key of another type. The script returns any other error at its
-- end. Servers before 7.2 do not name the command that the user may not run in a script.
local refused
local function ask(command, ...)
  local reply = redis.pcall(command, ...)
  local err = type(reply) == 'table' and reply.err
  if not err then
    return reply
  end
  if string.find(err, 'user executing the script can\'t', 1, true) then
    err = 'NOPERM this user may not run \'' .. command .. '\' in a script'
  end
  if string.sub(err, 1, 9) ~= 'WRONGTYPE' then
    refused = refused or err
  end
  return false
end

-- include: value.lua
local t = ask('time') or {'', ''}
local out = {t[1] .. string.sub('000000' .. t[2], -6)}
for i = 1, #KEYS, 3 do
  local value, left = valueOf(ask, KEYS[i]), ask('pttl', KEYS[i])
  local lock = {left ~= -2 and (value or ''), left, ask('zcard', KEYS[i + 1]) or 0}
  if ARGV[1] ~= '0' then
    local owners = ask('zrange', KEYS[i + 1], 0, ARGV[1] - 1, 'WITHSCORES') or {}
    for j = 1, #owners, 2 do
      lock[#lock + 1] = owners[j]
      lock[#lock + 1] = owners[j + 1]
      lock[#lock + 1] = ask('hget', KEYS[i + 2], owners[j])
    end
  end
  out[#out + 1] = lock
end
if refused then
  return {err = refused}
end
return out
