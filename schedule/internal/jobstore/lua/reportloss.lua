-- reportloss: choose the one process that reports a run as lost.
-- flags:   allow-oom
-- KEYS:    1 state
-- ARGV:    1 fence  2 'tick' or 'trigger'  3 the tick in ms, or the number of the request  4 ID of the process
--          5 life of the key in ms
-- Returns: 1  the caller reports it
--          0  another process does, or the run has come to its end since
-- Keeps:   the run stays as it is, so its process can still record its end. Repeating the request is harmless.
local id = ARGV[1] .. ' ' .. ARGV[2] .. ' ' .. ARGV[3] .. ' '
local function names(field)
  return string.sub(redis.call('HGET', KEYS[1], field) or '', 1, #id) == id
end
if names('reported') then
  return redis.call('HGET', KEYS[1], 'reported') == id .. ARGV[4] and 1 or 0
end
if not (names('run') or names('ended') and (names('cut') or redis.call('HEXISTS', KEYS[1], 'retry') == 1)) then
  return 0
end
redis.call('HSET', KEYS[1], 'reported', id .. ARGV[4])
redis.call('PEXPIRE', KEYS[1], ARGV[5])
return 1
