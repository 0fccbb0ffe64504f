-- A mapping's digests hash stores a digest of each data key's value, which scans use to detect changes. If a key has
-- no mark, its digest describes the value that was last written or parked.

local DIGEST_GONE = 'gone' -- the key is missing, and its rows are deleted or about to be
local DIGEST_KEPT = 'kept' -- the key may have rows; this matches no value, so the next scan sees a change
-- A load stores 'unknown' (SumUnknown), which needs no special case: it is an ordinary digest that matches no value.

-- A scan adds this prefix if the key was already dirty, because a worker may be writing another value.
local UNCONFIRMED = '?'

-- Redis 7.2 changed how scores are formatted, so a request gives a sorted set's digest as "<since 7.2>|<before 7.2>".
-- This pattern matches the one for this server, or the whole of any other digest.
local SERVER_DIGEST_PATTERN = (redis.REDIS_VERSION_NUM or 0) >= 0x70200 and '^[^|]*' or '[^|]*$'
