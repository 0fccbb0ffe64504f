-- identify: name the server to which a request with this first key goes.
-- KEYS:    1 any key, which is not touched  2 holds a name for the server, where scripts may not call INFO
-- ARGV:    1 a random name, or '' to delete the second key
-- Returns: the name; '' for a user who may neither call INFO nor write; 0 if the server takes no writes now
-- Keeps:   nothing is written if INFO names the server. The script has no flags, so that replicas run it too.
if redis.replicate_commands then
  redis.replicate_commands()
end

if ARGV[1] == '' then
  return redis.call('DEL', KEYS[2])
end

-- may spares the server an entry in its log of refusals, from Redis 7 on.
local function may(...)
  local knows, allowed = pcall(function(...) return redis.acl_check_cmd(...) end, ...)
  return not knows or allowed
end

local info = may('INFO', 'server') and redis.pcall('INFO', 'server')
local id = type(info) == 'string' and string.match(info, 'run_id:(%x+)')
if id then
  return id
end
if not may('SET', KEYS[2], ARGV[1]) then
  return ''
end
local set = redis.pcall('SET', KEYS[2], ARGV[1], 'PX', '60000', 'NX')
if type(set) == 'table' and set.err then
  return string.find(set.err, 'user executing the script', 1, true) and '' or 0
end
return redis.call('GET', KEYS[2])
