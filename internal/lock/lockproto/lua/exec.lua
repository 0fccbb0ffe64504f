-- exec: run one Redis command if all the given leases are still held (a fenced write).
-- flags:
--
-- Replies:
--   {'done', reply}     the command ran
--   {'failed', error}   Redis rejected the command
--   {'lost', i}         lease i isn't held, so the command didn't run
local leaseCount = (#KEYS - 1) / 3 -- the leases come first, each with three keys and one argument
local commandKey = KEYS[#KEYS] -- on a cluster, all keys are in one hash slot
local commandAt  = leaseCount + 1 -- from here on, ARGV has the command's name and the arguments after its key

-- include: read.lua
-- include: lease.lua

local time = redis.call('TIME')
local nowMs = time[1] * 1000 + math.floor(time[2] / 1000)
for i = 1, leaseCount do
  -- A mutex passes its lock key three times.
  local keys = {lock = KEYS[3 * i - 2], expiries = KEYS[3 * i - 1], holders = KEYS[3 * i]}
  local leaseId = ARGV[i] -- 'lk1:OWNER:SLOT:' or 'lk1:OWNER:SLOT:FENCE:'

  local owner, recordPrefix = string.match(leaseId, '^lk1:([^:]*):(.*)$')
  local lease = findLease(keys, nowMs, readOrEmpty('GET', keys.lock), owner)
  if not lease or string.sub(lease.record, 1, #recordPrefix) ~= recordPrefix then
    return {'lost', i}
  end
end

-- Some servers limit the number of arguments. The client then sends '', followed by the command's first words packed
-- into one argument as 'LENGTH:WORD...'. For example, '', '4:HSET1:a', 'b' stands for 'HSET', 'a', 'b'.
local words, nameAt = ARGV, commandAt
if ARGV[commandAt] == '' then
  words, nameAt = {}, 1
  local packed, offset = ARGV[commandAt + 1], 1
  while offset <= #packed do
    local colonAt = string.find(packed, ':', offset, true)
    local wordEnd = colonAt + tonumber(string.sub(packed, offset, colonAt - 1))
    words[#words + 1] = string.sub(packed, colonAt + 1, wordEnd)
    offset = wordEnd + 1
  end
  for i = commandAt + 2, #ARGV do
    words[#words + 1] = ARGV[i]
  end
end

local reply = redis.pcall(words[nameAt], commandKey, unpack(words, nameAt + 1))
if type(reply) == 'table' and reply.err then
  return {'failed', reply.err}
end
return {'done', reply}
