-- appendoutput: add what some runs of a schedule have printed.
-- flags:
-- KEYS:    1 output
-- ARGV:    1 size of a block  2 the most bytes that the hash may cost  3 how many runs of a job are kept
--          4 life of a run's output in ms  then for each run: its job, its ID, the first offset to keep, the offset
--          of the new bytes, and these. Both offsets are multiples of the size of a block.
-- Returns: 1
-- Keeps:   the hash stays within its limit: the oldest runs are deleted, and the latest run of a job only when no
--          other is left. The bytes of a run have no gap. A request that is repeated, or comes late, changes nothing.
-- include: outputs.lua
local function addRun(job, id)
  local ids = idsOf(job)
  redis.call('HSET', KEYS[1], 'job ' .. job, table.concat(ids, ' ') .. ' ' .. id)
  if #ids > 0 then
    unlink(job .. ' ' .. ids[#ids])
    link(job .. ' ' .. ids[#ids], 'older')
  end
  link(job .. ' ' .. id, 'latest')
  for i = 1, #ids + 1 - tonumber(ARGV[3]) do
    deleteRun(job, ids[i])
  end
end

local function append(job, id, keep, from, bytes)
  local run = job .. ' ' .. id
  local first, last = rangeOf(run)
  if not first then
    addRun(job, id)
    keep = from
  elseif from + #bytes <= last then
    return
  else
    keep = from > last and from or math.max(first, keep)
    deleteBlocks(run, first, math.min(keep, last))
    size = size - cost(run, first, last)
  end
  for at = math.max(from, keep), from + #bytes - 1, block do
    redis.call('HSET', KEYS[1], 'block ' .. run .. ' ' .. digits(at), string.sub(bytes, at - from + 1, at - from + block))
  end
  redis.call('HSET', KEYS[1], 'run ' .. run, digits(keep) .. ' ' .. digits(from + #bytes))
  size = size + cost(run, keep, from + #bytes)
end

for i = 5, #ARGV, 5 do
  append(ARGV[i], ARGV[i + 1], tonumber(ARGV[i + 2]), tonumber(ARGV[i + 3]), ARGV[i + 4])
end
local expired = (redis.call('TIME')[1] * 1000 - ARGV[4]) * 1000 -- an ID is the start of its run in us
for _, ring in ipairs({'older', 'latest'}) do
  local left = 100 -- of those that have expired; later requests delete the rest
  repeat
    local job, id = string.match(get('next ' .. ring) or '', '^(.+) (%d+)$')
    left = left - 1
  until not (job and (size > tonumber(ARGV[2]) or left >= 0 and tonumber(id) < expired) and deleteRun(job, id))
end
redis.call('HSET', KEYS[1], 'size', digits(size))
redis.call('PEXPIRE', KEYS[1], ARGV[4])
return 1
