-- holders: list the holders of a lock that is a group (see lease.lua), longest lease first.
-- flags: no-writes
--
-- Replies (now is the server time in microseconds):
--   {now, owner, 'EXPIRY:SLOT:FENCE:SINCE:LABEL', ...}   includes expired leases that haven't been pruned yet
--   {now}                                                the lock isn't a group
local lockKey     = KEYS[1]
local expiriesKey = KEYS[2]
local holdersKey  = KEYS[3]
local maxHolders  = ARGV[1]

-- include: read.lua

-- include: now.lua
local reply = {now}
local isGroup = string.sub(readOrEmpty('GET', lockKey) or '', 1, 5) == 'lk1:*'
if isGroup then
  local owners = redis.call('ZRANGE', expiriesKey, '-' .. maxHolders, '-1')
  for i = #owners, 1, -1 do
    reply[#reply + 1] = owners[i]
    reply[#reply + 1] = redis.call('HGET', holdersKey, owners[i]) or ''
  end
end
return reply
