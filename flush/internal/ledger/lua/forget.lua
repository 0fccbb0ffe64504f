-- forget: remove all that the job knows about the changes of keys, before a load gives them the values of their rows.
-- flags:
-- KEYS:    1 versions  2 parked  3 digests  4 changed  5 deleted  6.. dirty, and where marks are put aside
-- ARGV:    names of data keys
-- Returns: 1
for i, key in ipairs(KEYS) do
  redis.call((i <= 3 and 'HDEL') or (i <= 5 and 'SREM') or 'ZREM', key, unpack(ARGV))
end
return 1
