-- fields: read one page of a hash.
-- flags:   no-writes
--
-- Reply: {next cursor or '0' at the end, 1 if the scan started over or else 0, {field, value, ...}}
local hashKey = KEYS[1]
local boundCursor, pageSize = ARGV[1], ARGV[2] -- the cursor is initially '0'

-- include: cursor.lua

local server = {}
local cursor, restarted = resumeCursor(server, boundCursor)
local page = redis.call('HSCAN', hashKey, cursor, 'COUNT', pageSize)
return {bindCursor(server, page[1]), restarted, page[2]}
