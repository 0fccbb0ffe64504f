-- witness: set the key that shows whether a slot of a cluster has kept its data, if it has a certain value.
-- flags:   allow-oom
-- KEYS:    1 witness
-- ARGV:    1 the new value  2 the value that it replaces; '' stands for a missing key
-- Returns: the value before, or ''
local before = redis.call('GET', KEYS[1]) or ''
if before == ARGV[2] then
  redis.call('SET', KEYS[1], ARGV[1])
end
return before
