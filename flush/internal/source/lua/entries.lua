-- entries: read the entries that were added to streams since the last flush.
-- flags:   no-writes
-- KEYS:    1 cursors, or any key if ARGV has the IDs  2.. data keys
-- ARGV:    1 most entries of each stream  2 how many bytes to return: after these, no entry is read  3.. for each key the ID
--          after which to read, '' for the first entry, instead of its cursor
-- Returns: for the first key, and for the next ones until there are enough bytes: {ID after which it was read, or '', 1 if
--          there may be more entries, or 0, {id, {field, value, ...}}, ...}; nil if the key does not exist; the name of its
--          type if it is no stream
local most, left = tonumber(ARGV[1]), tonumber(ARGV[2])
-- The size of an entry is known only after it was read. So a few are read at a time, and after large ones a single one.
local step, steps, large = 1, 4, 16384

-- after returns the entries after an ID.
local function after(key, before, count)
  if before == '' then
    return redis.call('XRANGE', key, '-', '+', 'COUNT', count)
  end
  local some = redis.pcall('XRANGE', key, '(' .. before, '+', 'COUNT', count)
  if some.err then -- Redis before 6.2 has no range without its first entry
    some = redis.call('XRANGE', key, before, '+', 'COUNT', count + 1)
    table.remove(some, some[1] and some[1][1] == before and 1 or count + 1)
  end
  return some
end

-- read appends entries to a list, and returns 1 if there may be more.
local function read(key, before, list)
  local room = most
  while room > 0 and left > 0 do
    local count, bytes = math.min(step, room), 0
    local some = after(key, before, count)
    for i = 1, #some do
      local fields = some[i][2]
      bytes = bytes + 24 -- for the ID
      for j = 1, #fields do
        bytes = bytes + 16 + #fields[j]
      end
      list[#list + 1] = some[i]
    end
    left = left - bytes
    if #some < count then
      return 0
    end
    before, room = some[count][1], room - count
    step = bytes > large and 1 or math.min(steps, 2 * step)
  end
  return 1
end

local out = {}
for i = 2, #KEYS do
  if left <= 0 then
    break
  end
  local kind = redis.call('TYPE', KEYS[i])['ok']
  if kind == 'stream' then
    local before = ARGV[i + 1] or redis.call('HGET', KEYS[1], KEYS[i]) or ''
    local entries = {before, 0}
    entries[2] = read(KEYS[i], before, entries)
    out[i - 1] = entries
  else
    out[i - 1] = kind ~= 'none' and kind
  end
end
return out
