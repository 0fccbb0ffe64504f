-- witness: read the key that shows whether a slot of a cluster has kept its data, and set it if it has certain values.
-- flags:   allow-oom
-- KEYS:    1 witness
-- ARGV:    1 the new value  2.. the values that it replaces; '' stands for a missing key
-- Returns: the value before, or ''
local before = redis.call('GET', KEYS[1]) or ''
for i = 2, #ARGV do
  if before == ARGV[i] then
    redis.call('SET', KEYS[1], ARGV[1])
  end
end
return before
