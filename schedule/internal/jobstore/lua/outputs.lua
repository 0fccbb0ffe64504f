-- Part of appendoutput and deleteoutput.
-- KEYS[1] is the hash with the output of a schedule's runs. A run is named 'JOB ID'. The fields:
--   size                   what all runs cost, in bytes
--   job JOB                the IDs of the job's runs, the oldest first
--   run JOB ID             'FIRST END': the offsets of the bytes that are kept
--   block JOB ID OFFSET    the bytes from that offset on, which is a multiple of the size of a block
--   prev NAME, next NAME   two rings in the order of deletion: 'latest' has the latest run of each job, 'older' the others
local block = tonumber(ARGV[1])
local function get(field) return redis.call('HGET', KEYS[1], field) end
local function digits(n) return string.format('%.0f', n) end
local size = tonumber(get('size') or '') or 0

-- cost is an upper bound of the memory that Redis needs for a run: its allocator rounds up by a quarter at most.
local function cost(run, first, last)
  return math.ceil((last - first) * 1.25) + (math.ceil((last - first) / block) + 6) * (math.ceil(#run * 1.25) + 100)
end

local function rangeOf(run)
  local first, last = string.match(get('run ' .. run) or '', '^(%d+) (%d+)$')
  return tonumber(first or ''), tonumber(last or '')
end

local function link(run, ring)
  local tail = get('prev ' .. ring) or ring
  redis.call('HSET', KEYS[1], 'next ' .. tail, run, 'prev ' .. run, tail, 'next ' .. run, ring, 'prev ' .. ring, run)
end

local function unlink(run)
  local before, after = get('prev ' .. run), get('next ' .. run)
  if before and after then
    redis.call('HSET', KEYS[1], 'next ' .. before, after, 'prev ' .. after, before)
  end
  return redis.call('HDEL', KEYS[1], 'prev ' .. run, 'next ' .. run) == 2
end

local function idsOf(job)
  local ids = {}
  for id in string.gmatch(get('job ' .. job) or '', '%d+') do
    ids[#ids + 1] = id
  end
  return ids
end

local function deleteBlocks(run, first, last)
  for at = first, last - 1, block do
    redis.call('HDEL', KEYS[1], 'block ' .. run .. ' ' .. digits(at))
  end
end

-- deleteRun returns false if the run was in no ring, as in a hash that was changed by hand.
local function deleteRun(job, id)
  local run, others = job .. ' ' .. id, {}
  local first, last = rangeOf(run)
  if first then
    deleteBlocks(run, first, last)
    size = size - cost(run, first, last)
  end
  for _, other in ipairs(idsOf(job)) do
    if other ~= id then
      others[#others + 1] = other
    end
  end
  redis.call('HDEL', KEYS[1], 'run ' .. run, 'job ' .. job)
  if #others > 0 then
    redis.call('HSET', KEYS[1], 'job ' .. job, table.concat(others, ' '))
  end
  return unlink(run)
end
