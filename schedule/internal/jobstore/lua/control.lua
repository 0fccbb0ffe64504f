-- control: pause, resume, trigger or forget a job, or skip its ticks.
-- flags:   allow-oom
-- KEYS:    1 state  2 runs
-- ARGV:    1 'pause', 'resume', 'trigger', 'forget' or 'skip'  2 its details as JSON; for 'skip', up to which time in ms
--          3 channel  4 job  5 life of the key in ms
-- Returns: us
-- Keeps:   ticks that came while the job was paused count as done when it goes on. A request replaces one that no
--          process has taken yet. To forget a job deletes its keys, but not its lock.
--          'resume' is noted even without a pause: Redis may have lost one, which no process must restore then.
-- include: switched.lua
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
if ARGV[1] == 'pause' then
  redis.call('HSET', KEYS[1], 'pause', ARGV[2])
elseif ARGV[1] == 'trigger' then
  redis.call('HSET', KEYS[1], 'trigger', us .. ' ' .. ARGV[2])
elseif ARGV[1] == 'skip' then
  skipTicks(tonumber(ARGV[2]))
elseif ARGV[1] == 'forget' then
  redis.call('DEL', KEYS[1], KEYS[2])
elseif redis.call('HEXISTS', KEYS[1], 'pause') == 1 then
  resume(tonumber(string.sub(us, 1, -4)))
end
if ARGV[1] == 'pause' or ARGV[1] == 'resume' then
  setSwitched(readSwitched(redis.call('HGET', KEYS[1], 'switched')), us, ARGV[1] == 'pause')
end
redis.call('PEXPIRE', KEYS[1], ARGV[5])
redis.pcall('PUBLISH', ARGV[3], ARGV[4]) -- a process that misses the message looks some seconds later
return us
