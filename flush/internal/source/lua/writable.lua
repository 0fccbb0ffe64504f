-- writable: the part that restore and stage share. Their ARGV 3 is a mode: 'replace' writes every key, and 'create' only missing
-- ones. 'guard' also leaves out keys whose deletion is recorded; then the last two KEYS are the job's versions and deleted.
local dataKeys = ARGV[3] == 'guard' and #KEYS - 2 or #KEYS
local hasMarks = dataKeys < #KEYS and redis.call('EXISTS', KEYS[#KEYS - 1], KEYS[#KEYS]) > 0

local function isWritable(key, exists)
  if exists or not hasMarks then
    return not exists or ARGV[3] == 'replace'
  end
  return not string.find(redis.call('HGET', KEYS[#KEYS - 1], key) or '', 'D') and redis.call('SISMEMBER', KEYS[#KEYS], key) == 0
end
