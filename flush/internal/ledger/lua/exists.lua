-- exists: report whether data keys exist.
-- flags:   no-writes
--
-- Reply: 1 or 0 for each key.
local dataKeys = KEYS

-- include: existence.lua

return checkExistence(dataKeys)
