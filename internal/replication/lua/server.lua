-- Part of each script that TellingServer returns, which is the function body here. It is cheaper than replicas.lua.
-- Returns: {replication ID, reply of body}  the ID is nil if the server has no replicas, and '' if it does not tell
-- Keeps:   a replica refuses the script, also without a shebang.
local info, id = redis.pcall('INFO', 'replication'), ''
if type(info) == 'string' then
  if string.find(info, 'role:slave', 1, true) then
    return {err = 'READONLY The server is a replica.'}
  end
  id = not string.find(info, 'connected_slaves:0', 1, true) and (string.match(info, 'master_replid:(%x+)') or '')
end
local reply = body()
if type(reply) == 'table' and reply.err then
  return reply
end
return {id, reply or false}
