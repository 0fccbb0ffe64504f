-- walk: some of the keys of the database.
-- flags:   no-writes
-- KEYS:    none, or 1 a key that selects the node of a cluster
-- ARGV:    1 cursor, '0' at first  2 a glob pattern that is a text and a *  3 about how many keys to look at
--          4 after about how many bytes of matching keys to stop
--          5.. none, or pairs of a beginning and a text that comes somewhere after it: only keys that fit a pair are wanted
-- Returns: {next cursor, '0' at the end, how many keys the database has, {key, ...}, the server's run_id,
--          about how many keys it has looked at}
--          The run_id is '' if this page is the only one, or if the server does not tell a script.
--          The keys may include some that fit no pair.
-- Keeps:   the work is limited by counts, because the clock of a script stands still on newer servers.
local FIRST_COUNT, MAX_COUNT, MAX_COMPARISONS = 100, 1100, 3
local maxKeys, maxBytes = tonumber(ARGV[3]), tonumber(ARGV[4])
local sub, find = string.sub, string.find

-- The pairs are sorted by the first bytes of their beginnings, so that most keys cost one look-up however many there are.
local headLength, pairsByHead = nil, {}
for i = 5, #ARGV, 2 do
  headLength = math.min(headLength or #ARGV[i], #ARGV[i])
end
for i = 5, #ARGV, 2 do
  local head = sub(ARGV[i], 1, headLength)
  pairsByHead[head] = pairsByHead[head] or {}
  table.insert(pairsByHead[head], {ARGV[i], ARGV[i + 1]})
end

local function mayFit(key, candidates)
  if #candidates > MAX_COMPARISONS then -- it is cheaper to send the key
    return true
  end
  for i = 1, #candidates do
    local beginning, text = candidates[i][1], candidates[i][2]
    if (#beginning == headLength or sub(key, 1, #beginning) == beginning) and (text == '' or find(key, text, #beginning + 1, true)) then
      return true
    end
  end
  return false
end

local cursor, count, looked, bytes = ARGV[1], FIRST_COUNT, 0, 0
local wanted, wantedCount = {}, 0
repeat
  local page = redis.call('SCAN', cursor, 'MATCH', ARGV[2], 'COUNT', count)
  local keys = page[2]
  for i = 1, #keys do
    local key = keys[i]
    local candidates = headLength and pairsByHead[sub(key, 1, headLength)]
    bytes = bytes + #key
    if not headLength or (candidates and mayFit(key, candidates)) then
      wantedCount = wantedCount + 1
      wanted[wantedCount] = key
    end
  end
  cursor = page[1]
  looked = looked + count
  count = math.min(MAX_COUNT, maxKeys - looked, math.floor((maxBytes - bytes) * looked / math.max(1, bytes)))
until cursor == '0' or count < FIRST_COUNT

local runID
if ARGV[1] ~= '0' or cursor ~= '0' then
  local isTold, info = pcall(redis.call, 'INFO', 'server')
  runID = isTold and type(info) == 'string' and string.match(info, 'run_id:(%x+)')
end
return {cursor, redis.call('DBSIZE'), wanted, runID or '', looked}
