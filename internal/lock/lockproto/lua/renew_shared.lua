-- reshare: extend leases on semaphores and shared locks to at least their TTL.
-- flags: allow-oom
--
-- Guarantees: those of renew.lua. The leases of other holders aren't extended.
-- Replies: a list with a result of renew.lua for each lease. The list {1} is shortened to 1.
local OVERLONG_MS = 1000 -- as in renew.lua

-- include: read.lua
-- include: lease.lua

local time = redis.call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)

local results = {}
for i = 1, #ARGV / 2 do
  -- Each lease has three keys (on a cluster, all in one hash slot) and two arguments.
  local keys = {lock = KEYS[3 * i - 2], expiries = KEYS[3 * i - 1], holders = KEYS[3 * i]}
  local leaseId = ARGV[2 * i - 1] -- 'lk1:OWNER:SLOT:' or 'lk1:OWNER:SLOT:FENCE:'
  local ttlMs = ARGV[2 * i]

  local owner, recordPrefix = string.match(leaseId, '^lk1:([^:]*):(.*)$')
  local value = readOrEmpty('GET', keys.lock)
  local lease = findLease(keys, nowMs, value, owner)
  if lease and string.sub(lease.record, 1, #recordPrefix) == recordPrefix then
    extendLease(keys, nowMs, value, lease, ttlMs)
    local remainingMs = lease.expiryMs and lease.expiryMs - nowMs or redis.call('PTTL', keys.lock)
    results[i] = remainingMs > ttlMs + OVERLONG_MS and 2 or 1
  else
    results[i] = 0
  end
end
return (#results == 1 and results[1] == 1) and 1 or results
