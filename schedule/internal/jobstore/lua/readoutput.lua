-- readoutput: read what a run has printed, from an offset on.
-- flags:   no-writes
-- KEYS:    1 output
-- ARGV:    1 size of a block  2 job  3 ID of the run  4 offset
-- Returns: {offset, bytes}  the bytes begin with the block that has the offset, or with the first one that is kept
local block, run = tonumber(ARGV[1]), ARGV[2] .. ' ' .. ARGV[3]
local first, last = string.match(redis.call('HGET', KEYS[1], 'run ' .. run) or '0 0', '^(%d+) (%d+)$')
local from, blocks = math.max(tonumber(first), math.floor(ARGV[4] / block) * block), {}
for at = from, last - 1, block do
  blocks[#blocks + 1] = redis.call('HGET', KEYS[1], 'block ' .. run .. ' ' .. string.format('%.0f', at)) or ''
end
return {string.format('%.0f', from), table.concat(blocks)}
