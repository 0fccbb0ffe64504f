-- oldest: the marks that were made up to some time, wherever they are.
-- flags:   no-writes
-- KEYS:    1 clock  2.. sorted sets of marks
-- ARGV:    1 the time in us, or 0 for now  2 how many marks of each set to name
-- Returns: {the time, then for each set {how many marks, {key, us of its first change, ...} for the oldest of them}}
-- Keeps:   no earlier mark is later than now, although versions can be ahead of the server's time.
local limit = tonumber(ARGV[1])
if limit == 0 then
  local t = redis.call('TIME')
  limit = math.max(tonumber(t[1]) * 1000000 + tonumber(t[2]), tonumber(redis.call('GET', KEYS[1]) or 0) or 0)
end

-- count does the work of ZCOUNT, which is not among the rights of a worker.
local function count(set)
  local low, high = 0, redis.call('ZCARD', set)
  while low < high do
    local middle = math.floor((low + high) / 2)
    if tonumber(redis.call('ZRANGE', set, middle, middle, 'WITHSCORES')[2]) <= limit then
      low = middle + 1
    else
      high = middle
    end
  end
  return low
end

local out = {string.format('%.0f', limit)}
for i = 2, #KEYS do
  local marks = count(KEYS[i])
  out[i] = {marks, marks > 0 and redis.call('ZRANGE', KEYS[i], 0, math.min(marks, tonumber(ARGV[2])) - 1, 'WITHSCORES') or {}}
end
return out
