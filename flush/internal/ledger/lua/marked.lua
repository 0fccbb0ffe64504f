-- marked: report whether keys exist, are marked, or are parked.
-- flags:   no-writes
-- KEYS:    1 dirty  2 versions  3 parked  4 changed  5 deleted  6.. data keys
-- ARGV:    instead of data keys, those on other servers of a cluster: each with 1 if it exists, or 0
-- Returns: for each key the sum of 1 if it exists, 2 if it is marked or put aside, 4 if it is parked
local out = {}
local function look(key, sum)
  if redis.call('HEXISTS', KEYS[2], key) == 1 or redis.call('ZSCORE', KEYS[1], key)
    or redis.call('SISMEMBER', KEYS[4], key) == 1 or redis.call('SISMEMBER', KEYS[5], key) == 1 then
    sum = sum + 2
  end
  out[#out + 1] = sum + 4 * redis.call('HEXISTS', KEYS[3], key)
end
for i = 6, #KEYS do
  look(KEYS[i], redis.call('EXISTS', KEYS[i]))
end
for i = 1, #ARGV, 2 do
  look(ARGV[i], tonumber(ARGV[i + 1]))
end
return out
