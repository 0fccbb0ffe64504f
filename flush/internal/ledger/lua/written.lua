-- written: store the digests of the values that a worker has written or parked, before ack removes their marks.
-- flags:   allow-oom
-- KEYS:    1 dirty  2 versions  3 clock  4 digests  5 epoch
-- ARGV:    1 epoch of the worker, or 0 for a load  2.. for each data key its name, the version that was read, and the digest
--          of its value. A missing key has 'gone' if its rows were deleted, and otherwise 'kept'
-- Returns: how many keys got a new version
-- Keeps:   a key stays marked if a scan has seen another value since it was marked. A request of another epoch changes
--          nothing, and neither does one for another version.
if ARGV[1] ~= '0' and redis.call('GET', KEYS[5]) ~= ARGV[1] then
  return 0
end
-- include: remark.lua
for i = 2, #ARGV, 3 do
  local key, written = ARGV[i], string.match(ARGV[i + 2], ours)
  local mark = redis.call('HGET', KEYS[2], key)
  if (mark or '') == ARGV[i + 1] then
    local stored = redis.call('HGET', KEYS[4], key)
    if stored and string.sub(stored, 1, 1) == '?' and stored ~= '?' .. written then
      remark(key, mark)
      redis.call('HSET', KEYS[4], key, 'kept') -- it fits no value, and lets a scan find out that the key is gone
    elseif written == 'gone' then
      redis.call('HDEL', KEYS[4], key)
    elseif stored ~= written and (stored or written ~= 'kept') then
      redis.call('HSET', KEYS[4], key, written)
    end
  end
end
return finish()
