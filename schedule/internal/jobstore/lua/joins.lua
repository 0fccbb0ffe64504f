-- joins: join for several jobs, in one request.
-- flags:
-- KEYS:    those of join, for each job; not on a cluster
-- ARGV:    1 number of keys of join  2 number of its arguments  then the arguments for each job
-- Returns: {reply of join, ...}; nil for a job whose part failed: it needs a request of its own
local function one(KEYS, ARGV)
-- include: join.lua
end
-- include: each.lua
