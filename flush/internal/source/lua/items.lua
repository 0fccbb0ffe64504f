-- items: read the next items (hash fields, set members or list elements) from keys of any size.
-- flags:   no-writes
--
-- Replies:
--   {result, ..., cost}   one result per key, in order, until the item or byte budget is used up
--   cost                  just the number, if it exceeds maxCost; the items are withheld
-- The cost estimates the caller's memory use in bytes. A result is one of:
--   {type, total items in the key, next cursor or '0' at the end, 1 if the scan started over or else 0, chunk, ...}
--   {type}                the key is missing ('none') or has another type
-- A chunk is a flat list of items. Each hash field is followed by its value, and each sorted set member by its score.
local dataKeys      = KEYS
local wantedType    = ARGV[1]           -- 'hash', 'set', 'zset' or 'list'; also 'stream' or 'string' if itemsLeft is 0
local itemsLeft     = tonumber(ARGV[2]) -- approximate; 0 reads only the first key's type and size
local byteLimits    = ARGV[3]           -- 'BUDGET' or 'BUDGET MAX_COST'; the last chunk may exceed the budget
local CURSOR_OFFSET = 3                 -- ARGV[CURSOR_OFFSET + i] is the cursor of key i, initially '0'

local budgetText, maxCostText = string.match(byteLimits, '^(%d+) ?(%d*)$')
local bytesLeft, maxCost = tonumber(budgetText), tonumber(maxCostText)

local ITEM_COST = 128 -- must equal itemCost in items.go
local FIRST_COUNT, MAX_COUNT_GROWTH = 2, 8 -- item sizes are unknown at first, so chunks start small
local SIZE_COMMANDS = {hash = 'HLEN', set = 'SCARD', zset = 'ZCARD', list = 'LLEN', stream = 'XLEN', string = 'EXISTS'}
local SCAN_COMMANDS = {hash = 'HSCAN', set = 'SSCAN', zset = 'ZSCAN'}
local scanCommand = SCAN_COMMANDS[wantedType]
local stringsPerItem = (wantedType == 'hash' or wantedType == 'zset') and 2 or 1

-- include: cursor.lua

-- readChunk returns the next cursor and about count items. A list's cursor is an index.
local function readChunk(key, cursor, count)
  if scanCommand then
    return unpack(redis.call(scanCommand, key, cursor, 'COUNT', count))
  end
  local elements = redis.call('LRANGE', key, cursor, cursor + count - 1)
  if #elements < count then
    return '0', elements
  end
  return string.format('%d', cursor + count), elements
end

local TYPE, SIZE, CURSOR, RESTARTED = 1, 2, 3, 4 -- positions in a result
local server = {}
local reply, cost, chunkSize = {}, 0, FIRST_COUNT
for i = 1, #dataKeys do
  local key = dataKeys[i]
  local result = {redis.call('TYPE', key).ok}
  reply[i] = result
  if result[TYPE] == wantedType then
    result[SIZE] = redis.call(SIZE_COMMANDS[wantedType], key)
    result[CURSOR] = ARGV[CURSOR_OFFSET + i]
    result[RESTARTED] = 0
    if scanCommand and result[CURSOR] ~= '0' then
      result[CURSOR], result[RESTARTED] = resumeCursor(server, result[CURSOR])
    end
    local isAtEnd = false
    while itemsLeft > 0 and bytesLeft > 0 and not isAtEnd do
      local cursor, chunk = readChunk(key, result[CURSOR], chunkSize)
      result[CURSOR] = cursor
      result[#result + 1] = chunk
      isAtEnd = cursor == '0'

      local chunkItems = #chunk / stringsPerItem
      local chunkBytes = 1 -- avoids a division by zero below
      for j = 1, #chunk do
        chunkBytes = chunkBytes + #chunk[j]
      end
      cost = cost + chunkBytes + ITEM_COST * chunkItems
      bytesLeft = bytesLeft - chunkBytes
      -- A scan does work even if it returns few items, so an unfinished one is charged its full chunk size.
      itemsLeft = itemsLeft - math.max(chunkItems, isAtEnd and 1 or chunkSize)

      -- Assume that the next items are about as large as these.
      local itemsThatFit = math.floor(bytesLeft * (chunkItems + 1) / chunkBytes)
      chunkSize = math.max(1, math.min(MAX_COUNT_GROWTH * chunkSize, itemsLeft, itemsThatFit))
    end
    if scanCommand then
      result[CURSOR] = bindCursor(server, result[CURSOR])
    end
  end
  if itemsLeft <= 0 or bytesLeft <= 0 then
    break
  end
end

if maxCost and cost > maxCost then
  return cost
end
reply[#reply + 1] = cost
return reply
