-- oldest: count the marks made up to a cutoff time, and list the oldest of them. A drain waits for these marks.
-- flags:   no-writes
--
-- Guarantee: a cutoff of "now" covers every existing mark.
-- Reply: {cutoff in us, then for each set {count, {data key, time of its first unflushed change in us, ...}}}
local clockKey = KEYS[1]
local FIRST_MARK_SET = 2 -- the remaining KEYS are the dirty set and the wait sets
local cutoffUs = tonumber(ARGV[1]) -- 0 for now
local maxKeysPerSet = tonumber(ARGV[2])

-- countUpTo is ZCOUNT as a binary search, because a worker's documented permissions don't include that command.
local function countUpTo(setKey, maxScore)
  local low, high = 0, redis.call('ZCARD', setKey)
  while low < high do
    local middle = math.floor((low + high) / 2)
    local score = tonumber(redis.call('ZRANGE', setKey, middle, middle, 'WITHSCORES')[2])
    if score <= maxScore then
      low = middle + 1
    else
      high = middle
    end
  end
  return low
end

if cutoffUs == 0 then
  -- Marks are scored by version numbers, which can run ahead of the server's time (see marks.lua).
  local time = redis.call('TIME')
  local nowUs = tonumber(time[1]) * 1000000 + tonumber(time[2])
  local lastNumber = tonumber(redis.call('GET', clockKey) or 0) or 0
  cutoffUs = math.max(nowUs, lastNumber)
end

local reply = {string.format('%.0f', cutoffUs)}
for i = FIRST_MARK_SET, #KEYS do
  local count = countUpTo(KEYS[i], cutoffUs)
  local oldest = count > 0 and redis.call('ZRANGE', KEYS[i], 0, math.min(count, maxKeysPerSet) - 1, 'WITHSCORES') or {}
  reply[#reply + 1] = {count, oldest}
end
return reply
