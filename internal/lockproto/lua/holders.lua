-- holders: the members of a lock's group, see hold.lua; those whose holds end last come first.
-- flags:   no-writes
-- KEYS:    1 lock  2 ends  3 holders
-- ARGV:    1 how many to return, at most
-- Returns: {us, owner, 'END:SLOT:FENCE:SINCE:LABEL', ...}, also for holds whose time is over; only us without a group
-- include: hold.lua
local t = redis.call('TIME')
local out = {t[1] .. string.sub('000000' .. t[2], -6)}
if string.sub(peek('GET', KEYS[1]) or '', 1, 5) == 'lk1:*' then
  local owners = redis.call('ZRANGE', KEYS[2], '-' .. ARGV[1], '-1')
  for i = #owners, 1, -1 do
    out[#out + 1], out[#out + 2] = owners[i], redis.call('HGET', KEYS[3], owners[i]) or ''
  end
end
return out
