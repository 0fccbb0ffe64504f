-- control: set or remove fields of the hash control, if other fields have the expected values.
-- flags:   allow-oom
-- KEYS:    1 control
-- ARGV:    1 how many arguments are expectations  2.. field, expected value, ..., and then field, new value, ...; the value
--          '' stands for a missing field
-- Returns: {1 if the fields were set or 0, us, {field, value, ...} afterwards}
local first, fits = 2 + tonumber(ARGV[1]), true
for i = 2, first - 1, 2 do
  fits = fits and (redis.call('HGET', KEYS[1], ARGV[i]) or '') == ARGV[i + 1]
end
for i = first, fits and #ARGV or 0, 2 do
  if ARGV[i + 1] == '' then
    redis.call('HDEL', KEYS[1], ARGV[i])
  else
    redis.call('HSET', KEYS[1], ARGV[i], ARGV[i + 1])
  end
end
local t = redis.call('TIME')
return {fits and 1 or 0, t[1] .. string.sub('000000' .. t[2], -6), redis.call('HGETALL', KEYS[1])}
