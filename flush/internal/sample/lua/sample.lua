-- sample: the type of a key, and some of its content.
-- flags:   no-writes
-- KEYS:    1 a data key
-- ARGV:    1 most elements  2 most bytes: a longer text is cut to these, and after these no more elements are read
-- Returns: {type, how many elements the key has, {name, value, ...}, {consumer group, ...}, 1 if the key expires}.
--          A name is a field of a hash or of a stream's entry, or a member.
--          A value is also a score, an element of a list, or a string. What a type lacks
--          is ''. The fields of each entry of a stream follow a pair of '' and its ID.
local key, most, bytes = KEYS[1], tonumber(ARGV[1]), tonumber(ARGV[2])
local kind, size, out, groups, left = redis.call('TYPE', key)['ok'], 1, {}, {}, bytes

local function wantsMore() return #out < 2 * most and left > 0 end

local function add(name, value)
  if wantsMore() then
    out[#out + 1] = string.sub(name, 1, bytes)
    out[#out + 1] = string.sub(value, 1, bytes)
    left = left - #name - #value
  end
end

local function addAll(texts, width)
  for i = 1, #texts, width do
    add(texts[i], width == 2 and texts[i + 1] or '')
  end
end

-- Small steps, because one element can be large.
local function scan(count, command, width)
  size = redis.call(count, key)
  local cursor = '0'
  for _ = 1, most do
    local page = redis.call(command, key, cursor, 'COUNT', 4)
    cursor = page[1]
    addAll(page[2], width)
    if cursor == '0' or not wantsMore() then
      return
    end
  end
end

if kind == 'string' then
  add('', redis.call('GETRANGE', key, 0, bytes - 1))
elseif kind == 'hash' then
  scan('HLEN', 'HSCAN', 2)
elseif kind == 'set' then
  scan('SCARD', 'SSCAN', 1)
elseif kind == 'zset' then
  scan('ZCARD', 'ZSCAN', 2)
elseif kind == 'list' then
  size = redis.call('LLEN', key)
  while #out < 2 * size and wantsMore() do
    add('', redis.call('LRANGE', key, #out / 2, #out / 2)[1])
  end
elseif kind == 'stream' then
  size = redis.call('XLEN', key)
  local last = redis.call('XREVRANGE', key, '+', '-', 'COUNT', 1)[1]
  while last do
    add('', last[1])
    addAll(last[2], 2)
    last = wantsMore() and redis.call('XREVRANGE', key, last[1], '-', 'COUNT', 2)[2]
  end
  local isTold, found = pcall(redis.call, 'XINFO', 'GROUPS', key)
  for i, pairs in ipairs(isTold and found or {}) do
    local group = {}
    for n = 1, #pairs, 2 do
      group[pairs[n]] = pairs[n + 1]
    end
    groups[i] = group.name
  end
end
local hasTTL, ttl = pcall(redis.call, 'PTTL', key)
return {kind, size, out, groups, hasTTL and ttl >= 0 and 1 or 0}
