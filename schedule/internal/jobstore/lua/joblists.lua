-- joblists: save the list of jobs that a scheduler runs, or read all lists.
-- flags:   allow-oom
--
-- A scheduler reads the lists before it catches up. A job whose schedulers were all down has missed its ticks, but one
-- that was removed from the schedule for a while has not.
--
-- Guarantees:
--   * A read deletes nothing, so the last lists outlive their schedulers.
--   * The MIN_LISTS most recent lists are kept at any age, to show what ran while a job was absent.
-- Reply: {jobsHash, 'SAVED_US NAME...', ...} for a read, and {} for a write.
local listsKey = KEYS[1] -- hash: jobsHash -> 'SAVED_US NAME...'
local jobsHash = ARGV[1] -- identifies the scheduler's set of jobs; a read sends '' and no other arguments
local jobNames = ARGV[2] -- separated by spaces
local maxAgeMs = ARGV[3] -- older lists may be deleted
local keyTtlMs = ARGV[4]
-- include: numbers.lua

local MIN_LISTS = 10

local fields = redis.call('HGETALL', listsKey)
if jobsHash == '' then
  return fields
end

-- Delete the expired lists, except for the MIN_LISTS most recent ones.
local nowUs = serverTime()
local lists = {}
for i = 1, #fields, 2 do
  local savedUs = tonumber(string.match(fields[i + 1], '^%d+') or '0')
  lists[#lists + 1] = {jobsHash = fields[i], ageUs = tonumber(nowUs) - savedUs}
end
for _, list in ipairs(lists) do
  if list.ageUs > tonumber(maxAgeMs) * 1000 then
    local newerLists = 0
    for _, other in ipairs(lists) do
      if other.ageUs < list.ageUs then
        newerLists = newerLists + 1
      end
    end
    if newerLists >= MIN_LISTS then
      redis.call('HDEL', listsKey, list.jobsHash)
    end
  end
end

redis.call('HSET', listsKey, jobsHash, nowUs .. ' ' .. jobNames)
redis.call('PEXPIRE', listsKey, keyTtlMs)
return {}
