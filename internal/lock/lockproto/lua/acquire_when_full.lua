-- acquire: run acquire.lua even if Redis is out of memory. A flush worker needs its lock in order to free memory.
-- flags: allow-oom
--
-- The name, inputs and replies are those of acquire.lua.
do
  -- Redis 6.2 has no script flags. Out of memory, it accepts this no-op delete, and then every later write.
  local waitersKey = KEYS[4]
  redis.pcall('HDEL', waitersKey, '')
end
-- include: acquire.lua
