-- finishes: finish for several jobs, in one request.
-- flags:   allow-oom
-- KEYS:    those of finish, for each job; not on a cluster
-- ARGV:    1 number of keys of finish  2 number of its arguments  then the arguments for each job
-- Returns: {reply of finish, ...}; nil for a job whose part failed: it needs a request of its own
local function one(KEYS, ARGV)
-- include: finish.lua
end
-- include: each.lua
