-- fields: read some fields of a hash. The documented read-only users may not run HMGET.
-- flags:   no-writes
--
-- Reply: one value per field, or '' for a field that doesn't exist.
local hashKey = KEYS[1]
local fields  = ARGV

local values = {}
for i, field in ipairs(fields) do
  values[i] = redis.call('HGET', hashKey, field) or ''
end
return values
