-- ack: remove marks that have not changed since they were read, after the database has committed.
-- flags:   allow-oom
-- KEYS:    1 epoch  2 dirty  3 versions  4 parked  5 control  6.. where marks are put aside
-- ARGV:    1 epoch of the worker  2 server time in us when it read the marks  3 number of the commit
--          then for each key: the key, the version that was read, '' or the reason for parking it, as JSON
-- Returns: {acknowledged, parked, changed since} or {'fenced', epoch}
-- Keeps:   a mark that has changed since it was read. It moves behind the keys that were dirty before, so that a key
--          that changes all the time does not starve others. A parked key has 'times us-first us-last reason'.
local epoch = redis.call('GET', KEYS[1])
if epoch ~= ARGV[1] then
  return {'fenced', epoch}
end
if tonumber(ARGV[3]) > tonumber(redis.call('HGET', KEYS[5], 'commit') or 0) then
  redis.call('HSET', KEYS[5], 'commit', ARGV[3])
end
local some = redis.call('HLEN', KEYS[4]) > 0
local parked, changed = 0, 0

local function park(key, why)
  local times, first = string.match(redis.call('HGET', KEYS[4], key) or '', '^(%d+) (%d+) ')
  local t = redis.call('TIME')
  local us = t[1] .. string.sub('000000' .. t[2], -6)
  redis.call('HSET', KEYS[4], key, string.format('%d %s %s ', (times or 0) + 1, first or us, us) .. why)
end

local keys, gone = {}, {}
for i = 4, #ARGV, 3 do
  keys[#keys + 1] = ARGV[i]
end
local versions = #keys > 0 and redis.call('HMGET', KEYS[3], unpack(keys))
for i = 1, #keys do
  local key, version, why = keys[i], ARGV[3 * i + 2], ARGV[3 * i + 3]
  if (versions[i] or '') ~= version then
    redis.call('ZADD', KEYS[2], 'XX', ARGV[2], key)
    changed = changed + 1
  else
    gone[#gone + 1] = key
    if why ~= '' then
      park(key, why)
      parked = parked + 1
    elseif some then
      redis.call('HDEL', KEYS[4], key)
    end
  end
end
if #gone > 0 then
  redis.call('HDEL', KEYS[3], unpack(gone))
  redis.call('ZREM', KEYS[2], unpack(gone))
  for i = 6, #KEYS do -- a key that was put aside, and has changed since
    if redis.call('EXISTS', KEYS[i]) == 1 then
      redis.call('ZREM', KEYS[i], unpack(gone))
    end
  end
end
return {#gone - parked, parked, changed}
