-- Checking whether JSON contains a path. This doesn't validate the JSON: the worker does, and parks invalid values.
-- The entry point is hasPath. Positions are 1-based byte offsets.
local CONTROL_ESCAPES = {b = '\b', f = '\f', n = '\n', r = '\r', t = '\t'}
local HIGH_SURROGATES, LOW_SURROGATES, SURROGATES_END = 0xD800, 0xDC00, 0xE000

-- findClosingQuote returns the position at which a string ends, or nil if it is unterminated.
local function findClosingQuote(json, openingQuote)
  local at = string.find(json, '["\\]', openingQuote + 1)
  while at and string.sub(json, at, at) == '\\' do
    at = string.find(json, '["\\]', at + 2)
  end
  return at
end

local function encodeUTF8(code)
  if code < 0x80 then
    return string.char(code)
  end
  -- Move 6 bits at a time into continuation bytes. Each one leaves a bit less room in the leading byte.
  local continuation, leadLimit = '', 0x40
  while code >= leadLimit do
    continuation = string.char(0x80 + code % 0x40) .. continuation
    code = math.floor(code / 0x40)
    leadLimit = leadLimit / 2
  end
  local leadPrefix = 0x100 - 2 * leadLimit -- 0xC0, 0xE0 or 0xF0
  return string.char(leadPrefix + code) .. continuation
end

-- unescape decodes the content of a JSON string.
local function unescape(text)
  local highBits = 0 -- from the first half of a surrogate pair
  return (string.gsub(text, '\\(.)(%x?%x?%x?%x?)', function(letter, digits)
    local code = letter == 'u' and #digits == 4 and tonumber(digits, 16)
    if not code then
      return (CONTROL_ESCAPES[letter] or letter) .. digits
    elseif code >= HIGH_SURROGATES and code < LOW_SURROGATES then
      highBits = code - HIGH_SURROGATES
      return ''
    elseif code >= LOW_SURROGATES and code < SURROGATES_END then
      return encodeUTF8(0x10000 + 0x400 * highBits + code - LOW_SURROGATES)
    end
    return encodeUTF8(code)
  end))
end

-- findMember returns the position of a value in the object or array that opens at start, or a false value if there is
-- none. In an array, name is a 0-based index.
local function findMember(json, start, name)
  local isObject = string.sub(json, start, start) == '{'
  if not isObject and name == '0' then
    local isEmpty = string.find(json, '^%s*%]', start + 1)
    return not isEmpty and start + 1
  end

  local at, depth, index = start, 1, 0
  while at and depth > 0 do
    at = string.find(json, '[%[%]{}",]', at + 1)
    local token = at and string.sub(json, at, at)
    if token == '{' or token == '[' then
      depth = depth + 1
    elseif token == '}' or token == ']' then
      depth = depth - 1
    elseif token == '"' then
      local contentStart = at + 1
      at = findClosingQuote(json, at)
      local mayBeMemberName = at and isObject and depth == 1
      if mayBeMemberName then
        local _, colon = string.find(json, '^%s*:', at + 1)
        if colon and unescape(string.sub(json, contentStart, at - 1)) == name then
          return colon + 1
        end
      end
    elseif token == ',' and depth == 1 and not isObject then
      index = index + 1
      if tostring(index) == name then
        return at + 1
      end
    end
  end
  return nil
end

-- hasPath reports whether the value at start contains a path. A dot ends each name, as in "items.0.sku.". It looks
-- inside the same wrappers as the worker.
local function hasPath(json, start, path)
  local name, rest = string.match(path, '^(.-)%.(.*)$')
  if not name then
    return true
  end

  -- A string may contain JSON that was encoded twice.
  local _, openingQuote = string.find(json, '^%s*"', start)
  if openingQuote then
    local closingQuote = findClosingQuote(json, openingQuote) or #json + 1
    json = unescape(string.sub(json, openingQuote + 1, closingQuote - 1))
    start = 1
  end

  local _, containerStart = string.find(json, '^%s*%a*[%[{]', start) -- the letters allow for Fastjson's Set[...]
  if not containerStart then
    return false
  end
  local member = findMember(json, containerStart, name)
  if member and hasPath(json, member, rest) then
    return true
  end

  -- Jackson wraps an object as ["com.example.Class", {...}].
  local _, wrapped = string.find(json, '^%[%s*"[%w_$]+%.[%w_$.]+"%s*,%s*{', containerStart)
  local wrappedMember = wrapped and findMember(json, wrapped, name)
  return wrappedMember and hasPath(json, wrappedMember, rest)
end
