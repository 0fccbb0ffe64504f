-- walk: scan part of the keyspace, and return the names that may match a mapping.
-- flags:   no-writes
--
-- The work is limited by key and byte counts instead of time, because newer servers freeze the clock during a script.
-- An optional key routes the request to a cluster node, and isn't accessed.
--
-- Reply: {next cursor or '0' at the end, DBSIZE, {key, ...}, runId, approximate number of keys scanned}
--   * The keys may include some that pass no filter, so the caller must check them.
--   * runId identifies the server process for which the cursor is valid. It is '' if this request covered the whole
--     keyspace, or if INFO is unavailable.
local startCursor      = ARGV[1]           -- initially '0'
local glob             = ARGV[2]           -- for SCAN MATCH, such as 'PREFIX*' or '*INFIX*'
local maxScanned       = tonumber(ARGV[3]) -- keys, approximately
local maxBytes         = tonumber(ARGV[4]) -- of the names that match glob, approximately
local FIRST_FILTER_ARG = 5                 -- optional filters, each a prefix and an infix that must occur after it

local MIN_COUNT, MAX_COUNT = 100, 1100 -- for one SCAN
local MAX_COMPARISONS = 3 -- per key; beyond this, it is cheaper to return the key unchecked
local sub, find = string.sub, string.find

-- A key must pass any one filter. The filter for user:{id}:likes has the prefix 'user:' and the infix ':likes'.
-- Index the filters by their first headLength bytes, so that most keys cost one lookup however many filters there are.
local hasFilters = #ARGV >= FIRST_FILTER_ARG
local headLength = math.huge -- the length of the shortest prefix
for i = FIRST_FILTER_ARG, #ARGV, 2 do
  headLength = math.min(headLength, #ARGV[i])
end
local filtersByHead = {}
for i = FIRST_FILTER_ARG, #ARGV, 2 do
  local filter = {prefix = ARGV[i], infix = ARGV[i + 1]}
  local head = sub(filter.prefix, 1, headLength)
  filtersByHead[head] = filtersByHead[head] or {}
  table.insert(filtersByHead[head], filter)
end

-- mayMatch checks a key against the filters that share its head.
local function mayMatch(key, filters)
  if #filters > MAX_COMPARISONS then
    return true
  end
  for i = 1, #filters do
    local prefix, infix = filters[i].prefix, filters[i].infix
    local hasPrefix = #prefix == headLength or sub(key, 1, #prefix) == prefix
    if hasPrefix and (infix == '' or find(key, infix, #prefix + 1, true)) then
      return true
    end
  end
  return false
end

local cursor, count = startCursor, MIN_COUNT
local scanned, bytes = 0, 0
local matches, matchCount = {}, 0
repeat
  local page = redis.call('SCAN', cursor, 'MATCH', glob, 'COUNT', count)
  cursor = page[1]
  local keys = page[2]
  for i = 1, #keys do
    local key = keys[i]
    bytes = bytes + #key
    local filters = hasFilters and filtersByHead[sub(key, 1, headLength)]
    if not hasFilters or (filters and mayMatch(key, filters)) then
      matchCount = matchCount + 1
      matches[matchCount] = key
    end
  end
  scanned = scanned + count

  -- Size the next SCAN to fit both limits, assuming the same bytes per scanned key as so far.
  local keysThatFit = math.floor((maxBytes - bytes) * scanned / math.max(1, bytes))
  count = math.min(MAX_COUNT, maxScanned - scanned, keysThatFit)
until cursor == '0' or count < MIN_COUNT

-- include: cursor.lua

local runId = ''
if startCursor ~= '0' or cursor ~= '0' then
  runId = readRunId()
end
return {cursor, redis.call('DBSIZE'), matches, runId, scanned}
