-- reshare: renew for sharers, see hold.lua.
-- flags:   allow-oom
-- KEYS:    3i-2 lock  3i-1 ends  3i holders, for each hold; on a cluster all of one slot
-- ARGV:    2i-1 'lk1:' owner ':' slot ':', or more of the hold  2i TTL in ms, for each hold
-- Returns: {1 renewed | 0 the owner does not have this slot, ...}
-- Keeps:   what renew keeps. A renewal prolongs no other holder's hold.
-- include: hold.lua
local t = redis.call('TIME')
local ms, out = t[1] * 1000 + math.floor(t[2] / 1000), {}
for i = 1, #ARGV / 2 do
  local lock, ends, holders = KEYS[3 * i - 2], KEYS[3 * i - 1], KEYS[3 * i]
  local owner, proof = string.match(ARGV[2 * i - 1], '^lk1:([^:]*):(.*)$')
  local value = peek('GET', lock)
  local hold, till = holdOf(owner, value, ends, holders, ms)
  out[i] = 0
  if hold and string.sub(hold, 1, #proof) == proof then
    prolong(owner, hold, till, ARGV[2 * i], value, lock, ends, holders, ms)
    out[i] = 1
  end
end
return #out == 1 and out[1] == 1 and 1 or out
