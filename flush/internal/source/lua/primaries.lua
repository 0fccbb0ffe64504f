-- primaries: which primary of a cluster has which slots.
-- flags:   no-writes
-- KEYS:    1 any key, which selects a node
-- ARGV:
-- Returns: {{first slot, last slot, ID of the primary}, ...}, or the text of the error
local ranges = redis.pcall('CLUSTER', 'SLOTS')
if ranges.err then
  return ranges.err
end
for i, range in ipairs(ranges) do
  ranges[i] = {range[1], range[2], range[3][3]}
end
return ranges
