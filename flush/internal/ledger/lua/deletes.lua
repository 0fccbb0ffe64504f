-- deletes: report whether the deletion of keys is recorded, and not yet flushed.
-- flags:   no-writes
-- KEYS:    1 versions  2 deleted
-- ARGV:    names of data keys
-- Returns: 1 or 0 for each key
local marks, some = redis.call('HMGET', KEYS[1], unpack(ARGV)), redis.call('SCARD', KEYS[2]) > 0
local out = {}
for i = 1, #ARGV do
  local deleted = string.find(marks[i] or '', 'D') or (some and redis.call('SISMEMBER', KEYS[2], ARGV[i]) == 1)
  out[i] = deleted and 1 or 0
end
return out
