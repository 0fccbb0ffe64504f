-- reported: mark the keys that Redis has reported as changed.
-- flags:
-- KEYS:    1 dirty  2 versions  3 clock  4 digests  5.. data keys
-- ARGV:    1 what to do with a key that is gone: 'ignore', 'return' or 'mark'  2.. instead of data keys, those on other
--          servers of a cluster: each with 1 if it exists, or 0
-- Returns: {how many were marked, how many keys have a digest, {key that is gone, ...}}
-- Keeps:   a key gets a new version even if it has a mark, because a worker may be writing an older value. A missing key is
--          gone only if it has a digest: a report may be about another database of the server. So a key gets one before it can
--          get a row, unless gone keys are ignored.
-- include: remark.lua
local gone = {}
local function report(key, exists)
  local known = ARGV[1] ~= 'ignore' and redis.call('HEXISTS', KEYS[4], key) == 1
  if exists or (known and ARGV[1] == 'mark') then
    remark(key, redis.call('HGET', KEYS[2], key))
  elseif known then
    gone[#gone + 1] = key
  end
  if exists and not known and ARGV[1] ~= 'ignore' then
    redis.call('HSET', KEYS[4], key, 'kept') -- it fits no value
  end
end
for i = 5, #KEYS do
  report(KEYS[i], redis.call('EXISTS', KEYS[i]) == 1)
end
for i = 2, #ARGV, 2 do
  report(ARGV[i], ARGV[i + 1] == '1')
end
return {finish(), redis.call('HLEN', KEYS[4]), gone}
