-- claims: claim for several jobs, in one request.
-- flags:
-- KEYS:    those of claim, for each job; not on a cluster
-- ARGV:    1 number of keys of claim  2 number of its arguments  then the arguments for each job
-- Returns: {reply of claim, ...}; nil for a job whose part failed: it needs a request of its own
local function one(KEYS, ARGV)
-- include: claim.lua
end
-- include: each.lua
