-- memoryinfo: read INFO memory from the server that owns a key.
-- flags:   no-writes
--
-- Reply: the section, or '' if the server denies it.
-- The single key only routes the request, and isn't accessed.
local ok, info = pcall(redis.call, 'INFO', 'memory')
return ok and info or ''
