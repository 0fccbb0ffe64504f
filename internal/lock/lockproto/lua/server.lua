-- server: read the fields of INFO that show a restart, and whether there is room for a subscription.
-- flags: no-writes
--
-- KEYS[1] only selects the server.
-- Replies: {runId, uptimeSeconds, loadedKeys, clients, maxClients}, with '' for each field that is hidden. maxClients is
-- also '' if the user may not subscribe to the channel.
local channel = ARGV[1]

-- mayRun asks first where that is possible (Redis 7 and later), because a denied command appears in ACL LOG.
local function mayRun(...)
  if not redis.acl_check_cmd then
    return true
  end
  local isKnown, isAllowed = pcall(redis.acl_check_cmd, ...)
  return isKnown and isAllowed
end

local info = mayRun('INFO') and redis.pcall('INFO')
local function field(name)
  return type(info) == 'string' and string.match(info, '\n' .. name .. ':(%w+)') or ''
end

local maxClients = mayRun('SUBSCRIBE', channel) and field('maxclients') or ''
return {field('run_id'), field('uptime_in_seconds'), field('rdb_last_load_keys_loaded'), field('connected_clients'), maxClients}
