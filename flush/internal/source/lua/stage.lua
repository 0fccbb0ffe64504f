-- stage: add elements to a large key that is built under another name. The last step gives the key its own name.
-- flags:
-- KEYS:    1 data key  2 staging key
-- ARGV:    1 the command that adds elements  2 TTL in ms, or 0  3 the mode, see writable.lua  4 'first', 'next' or
--          'last'  5.. the command's arguments
-- Returns: 1, or 0 if the mode leaves the data key out
-- Keeps:   the data key appears whole or not at all. The staging key of a killed load expires after a minute.
-- include: writable.lua
local ttl, left = ARGV[2], redis.call('PTTL', KEYS[1])
if not isWritable(KEYS[1], left ~= -2) then
  redis.call('DEL', KEYS[2])
  return 0
end
if ARGV[4] ~= 'first' and redis.call('EXISTS', KEYS[2]) == 0 then
  return redis.error_reply('ERR Redis has lost a key that the load was building: repeat the load')
end
redis.call(ARGV[1], KEYS[2], unpack(ARGV, 5))
redis.call('PEXPIRE', KEYS[2], 60000)
if ARGV[4] == 'last' then
  if ttl ~= '0' or left > 0 then
    redis.call('PEXPIRE', KEYS[2], ttl ~= '0' and ttl or string.format('%.0f', left))
  else
    redis.call('PERSIST', KEYS[2])
  end
  local renamed, refusal = pcall(redis.call, 'RENAME', KEYS[2], KEYS[1])
  if not renamed then
    redis.call('DEL', KEYS[2])
    error(refusal)
  end
end
return 1
