-- releases: run several independent release.lua requests from one client. Not for a cluster.
-- flags: allow-oom
--
-- Guarantees: those of release.lua, even if a lock appears twice.
-- Replies: a list with release.lua's reply for each lock, or nil where it needs a separate request (see single.lua).
local LOCK, QUEUE, WAITERS = 1, 3, 4 -- KEYS has the keys of release.lua for each lock
local KEYS_PER_LOCK = FAILOVER_PAUSE_US and 5 or 4 -- the fifth is the pause key
local ownerPrefixes = ARGV -- 'lk1:OWNER:' for each lock

local function release(KEYS, ARGV)
  -- include: release.lua
end
-- include: single.lua

local queueKeys = {}
for offset = 0, #KEYS - 1, KEYS_PER_LOCK do
  queueKeys[#queueKeys + 1] = KEYS[offset + QUEUE]
end

-- Fast path: no lock has waiters, so one DEL releases all that are held.
local replies = {}
if redis.call('EXISTS', unpack(queueKeys)) == 0 then
  local releasedKeys, isReleased = {}, {}
  local notHeldIndexes, notHeldWaitersKeys = {}, {}
  for i = 1, #ownerPrefixes do
    local offset, ownerPrefix = (i - 1) * KEYS_PER_LOCK, ownerPrefixes[i]
    local lockKey = KEYS[offset + LOCK]
    local value = redis.pcall('GET', lockKey)
    if type(value) == 'string' and string.sub(value, 1, #ownerPrefix) == ownerPrefix and not isReleased[lockKey] then
      isReleased[lockKey] = true -- a duplicate of this request must find the lock not held
      releasedKeys[#releasedKeys + 1] = lockKey
      replies[i] = 1
    elseif type(value) ~= 'table' then
      notHeldIndexes[#notHeldIndexes + 1] = i
      notHeldWaitersKeys[#notHeldWaitersKeys + 1] = KEYS[offset + WAITERS]
    end
  end
  if #releasedKeys > 0 then
    redis.call('DEL', unpack(releasedKeys))
  end

  -- Around a Sentinel failover, releases are repeated, and most find nothing left to remove.
  if #notHeldIndexes > 0 and redis.call('EXISTS', unpack(notHeldWaitersKeys)) == 0 then
    -- include: now.lua
    local notHeldReply = {now}
    for _, i in ipairs(notHeldIndexes) do
      replies[i] = notHeldReply
    end
  end
end

for i = 1, #ownerPrefixes do
  if not replies[i] then
    local offset = (i - 1) * KEYS_PER_LOCK
    replies[i] = runSingle(release, {unpack(KEYS, offset + 1, offset + KEYS_PER_LOCK)}, {ownerPrefixes[i], ''})
  end
end
return replies
