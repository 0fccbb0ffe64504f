-- member: a process of a schedule reports itself, and reads all reports.
-- flags:   allow-oom
-- KEYS:    1 members
-- ARGV:    1 its ID, or '' for a reader  2 its report as JSON, or '' when it leaves  3 for how many ms a report counts
-- Returns: {us, {ID, 'us report', ...}, 1 if Redis knew the process before, else 0}
-- Keeps:   a reader changes nothing, and needs no right to write.
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
local known = 0
if ARGV[1] ~= '' then
  known = redis.call('HEXISTS', KEYS[1], ARGV[1])
  if ARGV[2] == '' then
    redis.call('HDEL', KEYS[1], ARGV[1])
  else
    redis.call('HSET', KEYS[1], ARGV[1], us .. ' ' .. ARGV[2])
  end
end
local all, fresh = redis.call('HGETALL', KEYS[1]), {}
for i = 1, #all, 2 do
  local said = tonumber(string.match(all[i + 1], '^(%d+) ') or '') or 0
  if tonumber(us) - said > tonumber(ARGV[3]) * 1000 then
    if ARGV[1] ~= '' then
      redis.call('HDEL', KEYS[1], all[i])
    end
  else
    fresh[#fresh + 1] = all[i]
    fresh[#fresh + 1] = all[i + 1]
  end
end
if ARGV[1] ~= '' then
  redis.call('PEXPIRE', KEYS[1], ARGV[3])
end
return {us, fresh, known}
