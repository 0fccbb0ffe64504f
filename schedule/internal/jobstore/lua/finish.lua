-- finish: record the end of a run.
-- flags:   allow-oom
-- KEYS:    1 state  2 runs
-- ARGV:    1 fence  2 'tick' or 'trigger'  3 the tick in ms, or the number of the request  4 outcome  5 error, or ''
--          6 '1' if the tick counts as done  7 how many runs are kept  8 life of the keys in ms  9 the mark of the tick, or '', as for claim
--          10 in how many ms the failed run is repeated, or ''  11 the field 'output', or ''
-- Returns: 1  recorded
--          0  another run has begun since, and has recorded this one as lost
--          2  either of these, but another process has reported the run as lost
-- Keeps:   only the run that was claimed last can finish, and only once: repeating the request is harmless. If an
--          operator has asked to stop the run, the history says so even if the process has not heard of it, and no
--          retry is planned. A second request without a retry calls the planned one off. 'cut' names a run that has
--          ended, but does not count as done, also if Redis has lost its claim.
local id = ARGV[1] .. ' ' .. ARGV[2] .. ' ' .. ARGV[3] .. ' '
local run = redis.call('HGET', KEYS[1], 'run') or ''
local isReported = string.sub(redis.call('HGET', KEYS[1], 'reported') or '', 1, #id) == id
local isOpen = ARGV[2] == 'tick' and (tonumber(redis.call('HGET', KEYS[1], 'last') or '') or 0) < tonumber(ARGV[3])
local function noteIfDone()
  if isOpen and ARGV[6] == '1' then
    redis.call('HSET', KEYS[1], 'last', string.match(ARGV[9], '^%d+') or ARGV[3])
    if ARGV[9] ~= '' then
      redis.call('HSET', KEYS[1], 'local', ARGV[9])
    end
  end
end

if string.sub(run, 1, #id) ~= id then
  local ended = redis.call('HGET', KEYS[1], 'ended') or ''
  if ended ~= id then
    if isOpen and ARGV[6] == '0' and run == '' and tonumber(string.match(ended, ' tick (%d+)') or '0') < tonumber(ARGV[3]) then
      redis.call('HSET', KEYS[1], 'ended', id, 'cut', id)
      redis.call('PEXPIRE', KEYS[1], ARGV[8])
    end
    return isReported and 2 or 0
  end
  if ARGV[10] == '' then
    redis.call('HDEL', KEYS[1], 'retry')
  end
  if ARGV[6] == '1' then
    redis.call('HDEL', KEYS[1], 'cut')
  end
  noteIfDone()
  redis.call('PEXPIRE', KEYS[1], ARGV[8]) -- a write for WAIT
  return isReported and 2 or 1
end
local t = redis.call('TIME')
local head, who = string.match(run, '^(%d+ %a+ %d+ %d+) (.*)$')
local entry = head .. ' ' .. t[1] .. string.sub('000000' .. t[2], -6) .. ' ' .. ARGV[4] .. ' ' .. who
local stopped, note = string.match(redis.call('HGET', KEYS[1], 'stop') or '', '^(%a+ %d+) [^\n]*\n(.*)$')
local isStopped, problem = stopped == ARGV[2] .. ' ' .. ARGV[3], ARGV[5]
if isStopped and not string.find(problem, note, 1, true) then
  problem = problem == '' and note or note .. '; ' .. problem
end
if problem ~= '' then
  entry = entry .. '\n' .. problem
end
redis.call('LPUSH', KEYS[2], entry)
redis.call('LTRIM', KEYS[2], 0, ARGV[7] - 1)
redis.call('PEXPIRE', KEYS[2], ARGV[8])
noteIfDone()
redis.call('HSET', KEYS[1], 'ended', id, 'outcome', id .. ARGV[4])
if (ARGV[11] or '') ~= '' then
  redis.call('HSET', KEYS[1], 'output', ARGV[11])
end
redis.call('HDEL', KEYS[1], 'run', 'lost', 'retry', 'cut')
if ARGV[6] == '0' then
  redis.call('HSET', KEYS[1], 'cut', id)
end
if ARGV[10] ~= '' and not isStopped then
  redis.call('HSET', KEYS[1], 'retry', ARGV[1] .. ' ' .. string.format('%.0f', t[1] * 1000 + math.floor(t[2] / 1000) + ARGV[10]))
end
redis.call('PEXPIRE', KEYS[1], ARGV[8])
return isReported and 2 or 1
