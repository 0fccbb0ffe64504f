-- others: the fields of hashes that no column takes. A mapped field may be among them in another spelling.
-- flags:   no-writes
-- KEYS:    hashes
-- ARGV:    1 how many bytes to read: after these, no key is read  2.. for each key how many mapped fields it has, and then
--          the mapped fields
-- Returns: for the first key, and for the next ones until there are enough bytes: {field, value, ...}, of about 1,000 fields at
--          most. A value is '', or its first 4 KiB for an envelope, or if the hash has up to 10 fields and none is mapped.
local envelopes = {attributes = true, data = true, fields = true, payload = true} -- as in package rows
local left, mapped, hkeys = tonumber(ARGV[1]), {}, true
for i = 2 + #KEYS, #ARGV do
  mapped[ARGV[i]] = true
end

local function names(key, size)
  local list
  if hkeys and size <= 1000 then
    hkeys, list = pcall(redis.call, 'HKEYS', key) -- the right to HKEYS is optional
    if hkeys then
      return list
    end
  end
  local page = redis.call('HSCAN', key, 0, 'COUNT', 1000)[2]
  list = {}
  for i = 1, #page, 2 do
    list[#list + 1] = page[i]
    left = left - #page[i + 1]
  end
  return list
end

local out = {}
for i, key in ipairs(KEYS) do
  if left <= 0 then
    break
  end
  local isHash, size = pcall(redis.call, 'HLEN', key)
  if not isHash then -- the key has another type by now, or the error comes again
    size = redis.call('TYPE', key)['ok'] == 'hash' and redis.call('HLEN', key) or 0
  end
  local others = {}
  for _, name in ipairs(size > tonumber(ARGV[1 + i]) and names(key, size) or {}) do
    left = left - 16 - #name
    if not mapped[name] then
      others[#others + 1] = name
      others[#others + 1] = ''
    end
  end
  for j = 1, #others, 2 do
    if envelopes[others[j]] or (size <= 10 and #others == 2 * size) then
      local value = redis.call('HGET', key, others[j])
      left = left - #value
      others[j + 1] = string.sub(value, 1, 4096)
    end
  end
  out[i] = others
end
return out
