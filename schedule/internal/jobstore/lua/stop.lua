-- stop: ask the process that has a run to end it.
-- flags:   allow-oom
-- KEYS:    1 state
-- ARGV:    1 'tick' or 'trigger'  2 the tick in ms, or the number of the request  3 the details as JSON
--          4 the line that the history gets  5 label of the run's process  6 channel  7 job  8 life of the key in ms
-- Returns: 'asked'   the process will find the request
--          'over'    the run is neither in progress nor waits for its next attempt
--          'deaf'    its process is of a release that does not look for such requests
-- Keeps:   a request names its run, so it ends no other. The tick counts as done at once, so no process of any
--          version repeats it. A run that waits for its next attempt becomes the current one, so that its process,
--          or else the next claim, records the stop. The first request for a run stays.
local name = ARGV[1] .. ' ' .. ARGV[2] .. ' '
local run = redis.call('HGET', KEYS[1], 'run')
local fence, rest = string.match(run or redis.call('HGET', KEYS[1], 'retry') and redis.call('HGET', KEYS[1], 'ended') or '', '^(%d+) (.*)$')
if not fence or string.sub(rest, 1, #name) ~= name then
  return 'over'
end
if redis.call('HGET', KEYS[1], 'stoppable') ~= fence then
  return 'deaf'
end
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
if not run then
  redis.call('HSET', KEYS[1], 'run', fence .. ' ' .. name .. us .. ' ' .. ARGV[5])
  redis.call('HDEL', KEYS[1], 'retry', 'ended')
end
if string.sub(redis.call('HGET', KEYS[1], 'stop') or '', 1, #name) ~= name then
  redis.call('HSET', KEYS[1], 'stop', name .. us .. ' ' .. ARGV[3] .. '\n' .. ARGV[4])
end
if ARGV[1] == 'tick' and (tonumber(redis.call('HGET', KEYS[1], 'last') or '') or 0) < tonumber(ARGV[2]) then
  redis.call('HSET', KEYS[1], 'last', ARGV[2])
end
redis.call('PEXPIRE', KEYS[1], ARGV[8])
redis.pcall('PUBLISH', ARGV[6], ARGV[7]) -- a process that misses the message looks some seconds later
return 'asked'
