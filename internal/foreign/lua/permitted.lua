-- permitted: whether this user may pass these keys to a script. Asking leaves no entry in ACL LOG, unlike trying.
-- flags:   no-writes
-- KEYS:    1 any key, which is not used; or none
-- ARGV:    1..n keys
-- Returns: {1 or 0, ...}; before Redis 7, which can't tell, always 1
local out = {}
for i, key in ipairs(ARGV) do
  out[i] = (not redis.acl_check_cmd or redis.acl_check_cmd('EVALSHA', '', '1', key)) and 1 or 0
end
return out
