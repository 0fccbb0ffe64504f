-- parcels: drop the parcels that the database has, and list the others.
-- flags:   allow-oom
-- KEYS:    1 parcels
-- ARGV:    1 ID of the newest parcel that is written completely, or '', or nothing
-- Returns: the ID of the last dropped parcel, and those of the others from old to new, with spaces between them
-- Keeps:   nothing is dropped for an ID that is not in the list. The script always writes, so that a WAIT after it covers
--          the parcels that it lists.
local ids = redis.call('HGET', KEYS[1], 'ids') or '0'
local at = ARGV[1] and string.find(' ' .. ids .. ' ', ' ' .. ARGV[1] .. ' ', 1, true)
redis.call('HDEL', KEYS[1], '0') -- a full Redis 6.2 allows this write, and then all others of the script
if at then
  for id in string.gmatch(string.sub(ids, 1, at + #ARGV[1]), '%S+') do
    redis.call('HDEL', KEYS[1], id)
  end
  ids = string.sub(ids, at)
end
redis.call('HSET', KEYS[1], 'ids', ids)
return ids
