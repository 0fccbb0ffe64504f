-- Part of each script that Replicas runs, which is the function body here.
-- Returns: {INFO replication, run id, reply of body}  INFO is from before the writes, and says so on a cluster
--          {error of INFO, false, reply of body}
-- Keeps:   a replica refuses the script, also without a shebang.
local info, id = redis.pcall('INFO', 'replication'), false
if type(info) == 'table' then
  info = info.err
elseif string.find(info, 'role:slave', 1, true) then
  return {err = 'READONLY The server is a replica.'}
else
  local server = redis.pcall('INFO', 'server')
  local at = type(server) == 'string' and string.find(server, 'run_id:', 1, true)
  id = at and string.match(server, '^%x+', at + 7) or ''
  if at and string.find(server, '_mode:cluster', 1, true) then
    info = info .. '\r\ncluster_enabled:1'
  end
end
local reply = body()
if type(reply) == 'table' and reply.err then
  return reply
end
return {info, id, reply or false}
