-- looks: look for several jobs, in one request.
-- flags:   no-writes
-- KEYS:    those of look, for each job; not on a cluster
-- ARGV:    1 number of keys of look  2 number of its arguments  then the arguments for each job
-- Returns: {reply of look, ...}; nil for a job whose part failed: it needs a request of its own
local function one(KEYS, ARGV)
-- include: look.lua
end
-- include: each.lua
