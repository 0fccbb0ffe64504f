-- traces: read what a job's copied keys have left behind. It uses only the commands that read-only users may run.
-- flags:   no-writes
--
-- Reply: {1 if a key was ever marked and otherwise 0, the number of digests in each hash...}
local clockKey = KEYS[1]
local FIRST_DIGESTS_KEY = 2

local reply = {redis.call('GET', clockKey) and 1 or 0}
for i = FIRST_DIGESTS_KEY, #KEYS do
  reply[#reply + 1] = redis.call('HLEN', KEYS[i])
end
return reply
