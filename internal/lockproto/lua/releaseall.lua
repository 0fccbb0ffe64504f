-- releaseall: delete several locks, each if its owner holds it alone and it has no waiters.
-- flags:   allow-oom
-- KEYS:    i lock  n+i line, for each of n locks
-- ARGV:    'lk1:' owner ':', for each lock; the last one also holds for all further locks
-- Returns: 1 all were deleted; else {1 deleted | 0 it needs release or unshare, ...}
-- Keeps:   only these owners' locks are deleted. The one write comes last, so after an error nothing is deleted.
local call, KEYS, ARGV = redis.call, KEYS, ARGV
local count = #KEYS / 2
local hasWaiters = call('EXISTS', unpack(KEYS, count + 1)) > 0
-- The right to MGET is optional. Asking for it pays from three locks on.
local values = count > 2 and redis.acl_check_cmd and redis.acl_check_cmd('MGET', KEYS[1]) and call('MGET', unpack(KEYS, 1, count))

local mine, ours, kept
for i = 1, count do
  if ARGV[i] then
    mine, ours = ARGV[i], nil
  end
  local value
  if values then
    value = values[i]
  else
    value = redis.pcall('GET', KEYS[i])
  end
  if value ~= ours and type(value) == 'string' and string.sub(value, 1, #mine) == mine then
    ours = value
  end
  if value ~= ours or hasWaiters and call('EXISTS', KEYS[count + i]) == 1 then
    kept = kept or {}
    kept[i] = true
  end
end
if not kept then
  call('DEL', unpack(KEYS, 1, count))
  return 1
end

local deleted, outcomes = {}, {}
for i = 1, count do
  outcomes[i] = kept[i] and 0 or 1
  if not kept[i] then
    deleted[#deleted + 1] = KEYS[i]
  end
end
if deleted[1] then
  call('DEL', unpack(deleted))
end
return outcomes
