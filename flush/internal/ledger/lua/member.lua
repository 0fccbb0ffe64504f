-- member: publish a worker's status report, delete expired reports, and return the rest.
-- flags:   allow-oom
--
-- Reply: {server time in us, {worker ID, record, ...}}
local membersKey = KEYS[1] -- a hash: worker ID -> the record "<publication time, us> <report>"
local workerID = ARGV[1]
local report = ARGV[2] -- a flush.Member as JSON, or '' when the worker exits
local maxAgeUs = ARGV[3] -- '0' to neither expire nor return any reports

-- include: time.lua

local nowUs = readTimeUs()
if report == '' then
  redis.call('HDEL', membersKey, workerID)
else
  redis.call('HSET', membersKey, workerID, nowUs .. ' ' .. report)
end
if maxAgeUs == '0' then
  return {nowUs, {}}
end

local members = redis.call('HGETALL', membersKey)
local live = {}
for i = 1, #members, 2 do
  local id, record = members[i], members[i + 1]
  local publishedUs = tonumber(string.match(record, '^(%d+) ') or 0)
  if math.abs(tonumber(nowUs) - publishedUs) > tonumber(maxAgeUs) then -- the clock can go back
    redis.call('HDEL', membersKey, id)
  else
    live[#live + 1] = id
    live[#live + 1] = record
  end
end
return {nowUs, live}
