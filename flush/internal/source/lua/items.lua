-- items: the next fields, members or elements of keys of any size.
-- flags:   no-writes
-- KEYS:    data keys
-- ARGV:    1 hash, set, zset or list  2 about how many items to return; with 0, any other type will do too  3 about how many
--          bytes, and after a space perhaps how many at most  4.. the cursor of each key, '0' at first
-- Returns: for the first key, and for the next ones until there are enough items or bytes: {type}, or if that is the wanted
--          one {type, size, next cursor or '0', {item, ...}, ...}. A field is followed by its value, a member by its score.
--          Then the number of bytes, with 128 more for each item; if they are too many, only that number.
local bytes, ceiling = string.match(ARGV[3], '^(%d+) ?(%d*)$')
local kind, items, cost = ARGV[1], tonumber(ARGV[2]), 0
bytes, ceiling = tonumber(bytes), tonumber(ceiling)
local size = ({hash = 'HLEN', set = 'SCARD', zset = 'ZCARD', list = 'LLEN', stream = 'XLEN', string = 'EXISTS'})[kind]
local scan = ({hash = 'HSCAN', set = 'SSCAN', zset = 'ZSCAN'})[kind]
local width = (kind == 'hash' or kind == 'zset') and 2 or 1

local function step(key, cursor, count)
  if scan then
    return unpack(redis.call(scan, key, cursor, 'COUNT', count))
  end
  local texts = redis.call('LRANGE', key, cursor, cursor + count - 1)
  return #texts < count and '0' or string.format('%d', cursor + count), texts
end

local out, count = {}, 2 -- the size of the items is not known yet, so the steps grow
for i = 1, #KEYS do
  local page = {redis.call('TYPE', KEYS[i])['ok']}
  out[i] = page
  if page[1] == kind then
    page[2], page[3] = redis.call(size, KEYS[i]), ARGV[3 + i]
    while items > 0 and bytes > 0 and (#page == 3 or page[3] ~= '0') do
      local cursor, texts = step(KEYS[i], page[3], count)
      local used = 1
      for n = 1, #texts do
        used = used + #texts[n]
      end
      page[3], page[#page + 1] = cursor, texts
      cost = cost + used + 128 * #texts / width
      items, bytes = items - math.max(#texts / width, cursor == '0' and 1 or count), bytes - used
      count = math.max(1, math.min(8 * count, items, math.floor(bytes * (#texts / width + 1) / used)))
    end
  end
  if items <= 0 or bytes <= 0 then
    break
  end
end
out[#out + 1] = cost
return ceiling and cost > ceiling and cost or out
