-- join: return the state of a job to a process that runs it.
-- flags:
-- KEYS:    1 state  2 runs
-- ARGV:    1 the text of its When  2 '1' if the process begins to run it  3 life of the keys in ms
--          4 the last done tick that the process knows, in ms, or '0'
--          5 for how many ms processes can report that tick after Redis has lost it
--          6 the mark of the last tick if Redis has none, or '': the new 'last', the tick, and its local time
-- Returns: {us, {field, value, ...}}
-- Keeps:   a new job, or one with a new When, has nothing to catch up: all ticks before now count as done.
--          Processes restore a job that Redis has lost; the latest tick that any of them knows is the last one.
--          'new' is when a job joined that no process knew, 'back' when Redis learned that it had lost the job.
--          A mark sets 'last' ahead of its tick; a new When takes that back. 'since' is when the job was new,
--          got a new When, or was resumed: it is expected to run from then on.
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
local ms = string.sub(us, 1, -4)
local found, tick = string.match(ARGV[6], '^(%d+) (%d+)')
if found and redis.call('HGET', KEYS[1], 'last') == tick then
  redis.call('HSET', KEYS[1], 'last', found, 'local', ARGV[6])
end
local isOther = redis.call('HGET', KEYS[1], 'when') ~= ARGV[1]
local last = tonumber(redis.call('HGET', KEYS[1], 'last') or '')
local mark = isOther and redis.call('HGET', KEYS[1], 'local')
if mark then
  found, tick = string.match(mark, '^(%d+) (%d+)')
  if found and tonumber(found) == last and last > tonumber(ms) then
    last = math.max(tonumber(tick), tonumber(ms))
    redis.call('HSET', KEYS[1], 'last', string.format('%.0f', last))
  end
  redis.call('HDEL', KEYS[1], 'local')
end
local new = tonumber(redis.call('HGET', KEYS[1], 'new') or '')
local back = tonumber(redis.call('HGET', KEYS[1], 'back') or '')
local known, life = tonumber(ARGV[4]), tonumber(ARGV[5])
if known > 0 and not last then
  redis.call('HSET', KEYS[1], 'when', ARGV[1], 'last', ARGV[4], 'back', ms)
elseif new and known > 0 and known < new and ms - new < life then -- a process that did not know the job joined first
  redis.call('HDEL', KEYS[1], 'new')
  redis.call('HSET', KEYS[1], 'back', ms)
  if last == new then
    redis.call('HSET', KEYS[1], 'last', ARGV[4])
  end
elseif (new or back) and known > (last or known) and ms - (back or new) < life then
  redis.call('HSET', KEYS[1], 'last', ARGV[4])
elseif not last or ARGV[2] == '1' and isOther then
  redis.call('HSET', KEYS[1], 'when', ARGV[1], 'since', ms)
  if not last then
    redis.call('HSET', KEYS[1], 'new', ms)
  end
  if not last or last < tonumber(ms) then
    redis.call('HSET', KEYS[1], 'last', ms)
  end
end
redis.call('PEXPIRE', KEYS[1], ARGV[3])
redis.call('PEXPIRE', KEYS[2], ARGV[3])
return {us, redis.call('HGETALL', KEYS[1])}
