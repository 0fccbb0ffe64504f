-- A wrapper that runs a script and reports the server's replication state from before the script's writes.
-- Script.Inside defines the wrapped script as body().
--
-- A replica rejects the request, even on Redis 6, which has no script flags. An error from body is returned as is.
--
-- Replies:
--   {INFO, RUN_ID, REPLY}  INFO is the replication section, plus 'cluster_enabled:1' on Redis Cluster;
--                          RUN_ID is '' if the server hides it
--   {ERROR, nil, REPLY}    INFO failed with this error
local info = redis.pcall('INFO', 'replication')
local runID = false
if type(info) == 'table' then
  info = info.err
elseif string.find(info, 'role:slave', 1, true) then
  return {err = 'READONLY The server is a replica.'}
else
  local serverInfo = redis.pcall('INFO', 'server')
  local runIDAt = type(serverInfo) == 'string' and string.find(serverInfo, 'run_id:', 1, true)
  runID = runIDAt and string.match(serverInfo, '^%x+', runIDAt + #'run_id:') or ''
  if runIDAt and string.find(serverInfo, '_mode:cluster', 1, true) then -- redis_mode, or Valkey's server_mode
    info = info .. '\r\ncluster_enabled:1'
  end
end

local reply = body()
if type(reply) == 'table' and reply.err then
  return reply
end
return {info, runID, reply or false} -- a nil would truncate the array
