-- Part of joins, claims, finishes and looks.
-- It runs the function 'one' for each job, with the keys and arguments of that job.
local keys, args, replies = tonumber(ARGV[1]), tonumber(ARGV[2]), {}
for i = 1, #KEYS / keys do
  local ok, reply = pcall(one, {unpack(KEYS, (i - 1) * keys + 1, i * keys)}, {unpack(ARGV, (i - 1) * args + 3, i * args + 2)})
  replies[i] = ok and reply
end
return replies
