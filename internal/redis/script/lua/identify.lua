-- identify: return an ID of the server that receives this request, to detect a proxy that shards keys.
--
-- The ID is the server's run_id. Only if scripts can't read that is a random ID stored on the server, for a minute.
-- The script is sent without flags or a shebang, so that replicas run it too.
--
-- Replies:
--   ID  the server's ID
--   ''  the user may neither call INFO nor write
--   0   the server is rejecting writes
local idKey = KEYS[2]      -- KEYS[1] only routes the request
local proposedID = ARGV[1] -- '' deletes the stored ID instead, and replies as DEL does

-- Older servers reject a write after INFO unless they replicate the script's effects.
if redis.replicate_commands then
  redis.replicate_commands()
end

if proposedID == '' then
  return redis.call('DEL', idKey)
end

-- isDenied checks the ACL without adding an entry to ACL LOG. Redis 6 can't check, so it returns false there.
local function isDenied(...)
  local isChecked, isAllowed = pcall(function(...) return redis.acl_check_cmd(...) end, ...)
  return isChecked and not isAllowed
end

if not isDenied('INFO', 'server') then
  local info = redis.pcall('INFO', 'server')
  local runID = type(info) == 'string' and string.match(info, 'run_id:(%x+)')
  if runID then
    return runID
  end
end

if isDenied('SET', idKey, proposedID) then
  return ''
end
local reply = redis.pcall('SET', idKey, proposedID, 'PX', '60000', 'NX')
if type(reply) == 'table' and reply.err then
  local isACLError = string.find(reply.err, 'user executing the script', 1, true)
  return isACLError and '' or 0
end
return redis.call('GET', idKey)
