-- newest: the ID of the last entry of a stream.
-- flags:   no-writes
-- KEYS:    1 the stream
-- ARGV:
-- Returns: the ID, or '' if the key has no entry, is no stream, or may not be read
local entries = redis.pcall('XREVRANGE', KEYS[1], '+', '-', 'COUNT', 1)
return entries[1] and entries[1][1] or ''
