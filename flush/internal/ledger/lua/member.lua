-- member: store the state of a process of the job, and return the state of all.
-- flags:   allow-oom
-- KEYS:    1 members
-- ARGV:    1 ID of the process  2 its state as JSON, or '' when it leaves  3 age in us at which a state is removed, or 0
--          to read none
-- Returns: {us, {ID, 'us state', ...}}
local t = redis.call('TIME')
local us = t[1] .. string.sub('000000' .. t[2], -6)
if ARGV[2] == '' then
  redis.call('HDEL', KEYS[1], ARGV[1])
else
  redis.call('HSET', KEYS[1], ARGV[1], us .. ' ' .. ARGV[2])
end
local all, fresh = ARGV[3] ~= '0' and redis.call('HGETALL', KEYS[1]) or {}, {}
for i = 1, #all, 2 do
  local said = tonumber(string.match(all[i + 1], '^(%d+) ') or 0)
  if tonumber(us) - said > tonumber(ARGV[3]) then
    redis.call('HDEL', KEYS[1], all[i])
  else
    fresh[#fresh + 1] = all[i]
    fresh[#fresh + 1] = all[i + 1]
  end
end
return {us, fresh}
