-- may_track: report whether the user may track keys and probe the subscription.
-- flags:   no-writes
--
-- Unlike an attempt, this leaves no entry in ACL LOG. Redis 6 can't tell, which counts as a refusal.
-- Reply: 0 if not, or else 1, or 2 if the server can also be slow to report expired hash fields.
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
if not isAllowed then
  return 0
end

-- Valkey 9 only hides an expired field when its hash is read. It removes and reports the field once a background search
-- reaches it, which takes minutes if many hashes have fields with a TTL.
local VALKEY_9 = 0x090000
return (redis.VALKEY_VERSION_NUM or 0) >= VALKEY_9 and 2 or 1
