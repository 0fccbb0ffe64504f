-- member: save or delete a scheduler's heartbeat report, and return the reports of all live schedulers.
-- flags:   allow-oom
--
-- A call without a scheduler ID changes nothing, so it needs no write permissions.
--
-- After the clock goes back, reports can be in the future. A scheduler deletes those, and their live authors send new
-- ones. A reader gets them, because it can't tell whether their authors are alive.
--
-- Reply: {nowUs, {schedulerId, 'REPORTED_US JSON', ...}, 1 if Redis already had a report from the caller or else 0}
local membersKey  = KEYS[1] -- hash: schedulerId -> 'REPORTED_US JSON'
local schedulerId = ARGV[1] -- '' to only read
local report      = ARGV[2] -- JSON (Heartbeat in members.go), or '' when the scheduler shuts down
local reportTtlMs = ARGV[3]
-- include: numbers.lua

local isScheduler = schedulerId ~= ''
local nowUs = serverTime()
local wasKnown = 0
if isScheduler then
  wasKnown = redis.call('HEXISTS', membersKey, schedulerId)
  if report == '' then
    redis.call('HDEL', membersKey, schedulerId)
  else
    redis.call('HSET', membersKey, schedulerId, nowUs .. ' ' .. report)
  end
end

local fields = redis.call('HGETALL', membersKey)
local live = {}
for i = 1, #fields, 2 do
  local id, record = fields[i], fields[i + 1]
  local reportedUs = tonumber(string.match(record, '^(%d+) ') or '0')
  local ageMs = (tonumber(nowUs) - reportedUs) / 1000
  local isExpired = ageMs > tonumber(reportTtlMs) or (isScheduler and -ageMs > tonumber(reportTtlMs))
  if not isExpired then
    live[#live + 1] = id
    live[#live + 1] = record
  elseif isScheduler then
    redis.call('HDEL', membersKey, id)
  end
end

if isScheduler then
  redis.call('PEXPIRE', membersKey, reportTtlMs)
end
return {nowUs, live, wasKnown}
