-- may_track: report whether the user may track keys and probe the subscription.
-- flags:   no-writes
--
-- Unlike an attempt, this leaves no entry in ACL LOG. Redis 6 can't tell, which counts as a refusal.
-- Reply: 1 or 0
local channel = ARGV[1]
local probeKeys = {unpack(ARGV, 2)} -- not in KEYS, because they may be denied, or in other hash slots

local function may(...)
  local commandExists, isAllowed = pcall(function(...) return redis.acl_check_cmd(...) end, ...)
  return commandExists and isAllowed
end

local isAllowed = may('CLIENT', 'ID') and may('CLIENT', 'TRACKING', 'ON') and may('SUBSCRIBE', channel)
for _, key in ipairs(probeKeys) do
  isAllowed = isAllowed and may('SET', key, '1') and may('DEL', key) and may('EXISTS', key)
end
return isAllowed and 1 or 0
