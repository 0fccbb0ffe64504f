-- digest: store the digests of the values that a scan has seen, and mark the keys whose digest has changed.
-- flags:
-- KEYS:    1 dirty  2 versions  3 clock  4 digests
-- ARGV:    for each data key its name and the digest of its value. For a missing key, 'gone' marks it as deleted, and ''
--          forgets it
-- Returns: how many were marked
-- Keeps:   a digest changes only together with a new version. If the key had a mark already, a worker may be writing an older
--          value. Then the digest gets a ? in front, and the script written compares the two.
-- include: remark.lua
for i = 1, #ARGV, 2 do
  local key, seen = ARGV[i], string.match(ARGV[i + 1], ours)
  local stored, mark = redis.call('HGET', KEYS[4], key), redis.call('HGET', KEYS[2], key)
  local same = stored == seen or stored == '?' .. seen
  if seen == '' or (seen == 'gone' and not mark and (same or not stored)) then -- a worker has deleted the rows
    redis.call('HDEL', KEYS[4], key)
  else
    if seen == 'gone' and not (same and string.sub(mark, -1) == 'D') then
      remark(key, 'D')
    elseif not same then
      remark(key, mark)
    end
    local digest = mark and '?' .. seen or seen
    if digest ~= stored then
      redis.call('HSET', KEYS[4], key, digest)
    end
  end
end
return finish()
