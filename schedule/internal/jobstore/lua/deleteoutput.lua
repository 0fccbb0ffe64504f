-- deleteoutput: delete the output of all runs of a job.
-- flags:   allow-oom
-- KEYS:    1 output
-- ARGV:    1 size of a block  2 job
-- Returns: how many runs had output
-- Keeps:   the key goes with its last run.
-- include: outputs.lua
local ids = idsOf(ARGV[2])
for _, id in ipairs(ids) do
  deleteRun(ARGV[2], id)
end
if size <= 0 then
  redis.call('DEL', KEYS[1])
elseif #ids > 0 then
  redis.call('HSET', KEYS[1], 'size', digits(size))
end
return #ids
