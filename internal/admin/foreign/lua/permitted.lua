-- permitted: check which keys the ACL lets this user pass to a script. Unlike an attempt, this adds nothing to ACL LOG.
-- flags:   no-writes
--
-- Reply: 1 or 0 for each key. Redis 6 can't check, so every key counts as permitted there.
local keysToCheck = ARGV -- KEYS has at most one key, which only routes the request

local reply = {}
for i, key in ipairs(keysToCheck) do
  local isPermitted = not redis.acl_check_cmd or redis.acl_check_cmd('EVALSHA', '', '1', key)
  reply[i] = isPermitted and 1 or 0
end
return reply
