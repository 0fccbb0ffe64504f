-- try-commands: run commands to find out which of them the server denies or lacks.
--
-- Reply: the error of each command, or ''.
local unusedKey = KEYS[1]
local unusedChannel = ARGV[1]
local templates = {unpack(ARGV, 2)} -- one command each, such as 'get KEY' or 'publish CHANNEL x'

-- Older servers reject a write after TIME unless they replicate the script's effects.
if redis.replicate_commands then
  redis.replicate_commands()
end

local placeholders = {KEY = unusedKey, CHANNEL = unusedChannel}
local errors = {}
for i, template in ipairs(templates) do
  local command = {}
  for word in string.gmatch(template, '%S+') do
    command[#command + 1] = placeholders[word] or word
  end
  local reply = redis.pcall(unpack(command))
  errors[i] = type(reply) == 'table' and reply.err or ''
end
return errors
