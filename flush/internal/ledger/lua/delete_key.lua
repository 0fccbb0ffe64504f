-- delete_key: delete one of a retired job's own keys.
-- flags:   allow-oom
--
-- Guarantee: a staging log is kept if it has a batch, which a stopped worker's delayed request may have staged.
-- Reply: 1, or 0 if the key was kept.
local key = KEYS[1]
local isStagingLog = ARGV[1] == 'true'

if isStagingLog and string.find(redis.call('HGET', key, 'ids') or '', ' ', 1, true) then -- see staging_log.lua
  return 0
end
-- UNLINK doesn't block Redis on a large key, but the documented permissions only include DEL.
if type(redis.pcall('UNLINK', key)) ~= 'number' then
  redis.call('DEL', key)
end
return 1
