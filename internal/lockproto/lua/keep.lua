-- Part of the scripts that make fences.
-- keep writes a fence counter, and returns the fence in digits. 'FENCE_TTL' is Config.FenceTTL in ms, here and in each
-- SET of a counter. If the fence is ahead of the server's clock, the counter lives longer: it must not expire before
-- the clock gives larger fences. A second ahead does not matter, because no FenceTTL is that short.
local function keep(key, fence, us)
  local ttl, ahead = 'FENCE_TTL', fence - us
  if ahead > 1000000 then
    ttl = string.format('%.0f', ttl + ahead / 1000)
  end
  local digits = string.format('%.0f', fence)
  redis.call('SET', key, digits, 'PX', ttl)
  return digits
end
