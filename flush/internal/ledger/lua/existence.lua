-- Checking whether many keys exist, with few commands. Some managed services bill for each command in a script.

-- checkExistence returns 1 or 0 for each key. EXISTS only counts the keys that it finds, so this bisects any range in
-- which some are missing. It needs one command if all exist, and never more than one per key.
local function checkExistence(keys)
  local exists = {}

  local function fill(first, last, found)
    if found == 0 or found == last - first + 1 then
      for i = first, last do
        exists[i] = math.min(found, 1)
      end
      return
    end
    local middle = math.floor((first + last) / 2)
    local foundInFirstHalf = redis.call('EXISTS', unpack(keys, first, middle))
    fill(first, middle, foundInFirstHalf)
    fill(middle + 1, last, found - foundInFirstHalf)
  end

  if #keys > 0 then
    fill(1, #keys, redis.call('EXISTS', unpack(keys)))
  end
  return exists
end
