-- state: the holders of these locks.
-- flags:   no-writes
-- KEYS:    1..n locks; on a cluster all of one slot
-- Returns: {us, value 1, ms left 1, value 2, ...}; value has the first 1024 bytes, is nil for a free lock, and '' for a
--          key that is no string
-- include: value.lua
local t = redis.call('TIME')
local out = {t[1] .. string.sub('000000' .. t[2], -6)}
for i = 1, #KEYS do
  local value, left = valueOf(redis.pcall, KEYS[i]), redis.call('PTTL', KEYS[i])
  if type(value) == 'table' then
    if string.sub(value.err, 1, 9) ~= 'WRONGTYPE' then
      return value
    end
    value = ''
  end
  out[2 * i] = left ~= -2 and value
  out[2 * i + 1] = left
end
return out
