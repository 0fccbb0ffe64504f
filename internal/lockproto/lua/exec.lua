-- exec: run one command if these holds have their locks.
-- flags:
-- KEYS:    3i-2 lock  3i-1 ends  3i holders, for each hold (see hold.lua; the lock three times for a mutex), and last
--          the command's key; on a cluster all of one slot
-- ARGV:    i 'lk1:' owner ':' slot ':', or more of the hold, for each hold; then the command, and its arguments after the key.
--          For a server that limits the number of arguments, '' and one text can stand for the first of these words: each as length ':' word
-- Returns: {'done', reply}    the command has run
--          {'failed', error}  the server has refused the command
--          {'lost', i}        hold i does not have its lock, and the command has not run
-- include: hold.lua
local t = redis.call('TIME')
local ms, n = t[1] * 1000 + math.floor(t[2] / 1000), (#KEYS - 1) / 3
for i = 1, n do
  local owner, proof = string.match(ARGV[i], '^lk1:([^:]*):(.*)$')
  local hold = holdOf(owner, peek('GET', KEYS[3 * i - 2]), KEYS[3 * i - 1], KEYS[3 * i], ms)
  if not hold or string.sub(hold, 1, #proof) ~= proof then
    return {'lost', i}
  end
end
local words, first = ARGV, n + 1
if ARGV[first] == '' then
  local packed, at = ARGV[first + 1], 1
  words = {}
  while at <= #packed do
    local colon = string.find(packed, ':', at, true)
    at = colon + 1 + tonumber(string.sub(packed, at, colon - 1))
    words[#words + 1] = string.sub(packed, colon + 1, at - 1)
  end
  for i = first + 2, #ARGV do
    words[#words + 1] = ARGV[i]
  end
  first = 1
end
local reply = redis.pcall(words[first], KEYS[#KEYS], unpack(words, first + 1))
if type(reply) == 'table' and reply.err then
  return {'failed', reply.err}
end
return {'done', reply}
