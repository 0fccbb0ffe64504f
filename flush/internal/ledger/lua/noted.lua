-- noted: mark keys that the application has listed as changed, whether they exist or not.
-- flags:   allow-oom
-- KEYS:    1 dirty  2 versions  3 clock
-- ARGV:    the keys
-- Returns: how many were marked
-- Keeps:   a key gets a new version even if it has a mark, because a worker may be writing an older value.
-- include: remark.lua
redis.call('HDEL', KEYS[2], '') -- a full Redis 6.2 allows this write, and then all others of the script
for i = 1, #ARGV do
  remark(ARGV[i], redis.call('HGET', KEYS[2], ARGV[i]), true)
end
return finish()
