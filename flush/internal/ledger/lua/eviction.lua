-- eviction: the policy by which the server evicts keys.
-- flags:   no-writes
-- KEYS:    1 any key of the server
-- ARGV:
-- Returns: maxmemory-policy, or '' if the server has no maxmemory or does not tell
local ok, info = pcall(redis.call, 'INFO', 'memory')
if not ok or string.find(info, '\nmaxmemory:0\r', 1, true) then
  return ''
end
return string.match(info, 'maxmemory_policy:(%S+)') or ''
