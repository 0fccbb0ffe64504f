-- A wrapper that runs a script and identifies the primary that ran it. It is cheaper than replicas.lua.
-- Script.Inside defines the wrapped script as body().
--
-- A replica rejects the request, even on Redis 6, which has no script flags. An error from body is returned as is.
--
-- Reply: {REPLICATION_ID, REPLY}. The ID is nil if the server has no replicas, and '' if the server hides it.
local info = redis.pcall('INFO', 'replication')
local replicationID = ''
if type(info) == 'string' then
  if string.find(info, 'role:slave', 1, true) then
    return {err = 'READONLY The server is a replica.'}
  end
  if string.find(info, 'connected_slaves:0', 1, true) then
    replicationID = false
  else
    replicationID = string.match(info, 'master_replid:(%x+)') or ''
  end
end

local reply = body()
if type(reply) == 'table' and reply.err then
  return reply
end
return {replicationID, reply or false} -- a nil would truncate the array
