-- unhold: move the oldest marks of a wait set back to the dirty set. This reverses put_marks_aside.lua.
-- flags:   allow-oom
--
-- Guarantee: each mark keeps its score, the time of the key's first unflushed change.
-- Reply: the number of marks left in the wait set.
local dirtyKey, waitSetKey = KEYS[1], KEYS[2]
local maxMarks = tonumber(ARGV[1])

local marks = redis.call('ZRANGE', waitSetKey, 0, maxMarks - 1, 'WITHSCORES')
for i = 1, #marks, 2 do
  local key, sinceUs = marks[i], marks[i + 1]
  redis.call('ZADD', dirtyKey, sinceUs, key)
  redis.call('ZREM', waitSetKey, key)
end
return redis.call('ZCARD', waitSetKey)
