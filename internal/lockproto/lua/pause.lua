-- Part of the scripts that grant locks, for clients with a FailoverPause. Without one, paused is nil.
-- paused is the time in ms for which no lock may be granted, because held locks may be missing here; or nil.
--   KEYS[#KEYS]: 'PROCESS:DATA:UNTIL': the ids of the server's process and of the data set when locks were last
--   granted, and the end of the pause in us
-- A server has a new id for its data when it starts and when it is promoted, and FLUSHALL deletes the key. The id also
-- changes when the first replica connects: then the process is the same, and knows no former data set.
-- If a service hides the id of the data, DATA is empty, and each new process begins a pause: a promoted replica is one.
-- Releases up to 0.5 take such a value for a missing key, and go on without a pause, as they do there anyway.
-- A cluster has such a key in each slot, with a number in its name. All slots of a node share one pause: that of the
-- key with the lowest number on this node. No client can know which that is, so the script has the flag
-- allow-cross-slot-keys, and looks for it. If the server refuses that, the slot gets a pause of its own.
local paused
do
  local info = redis.pcall('INFO', 'replication')
  if type(info) == 'table' then
    return {err = 'ERR the failover pause needs INFO in scripts, and so the right +info: ' .. info.err}
  end
  local data = string.match(info, 'master_replid:(%x+)') or ''

  -- ends returns the end of the pause that a key has. If that is of other data, begin returns the new one.
  local function ends(key, begin)
    local process, known, till = string.match(redis.call('GET', key) or '', '^(%x*):(%x*):(%d+)$')
    till = tonumber(till or 0)
    if known == data and data ~= '' then
      return till
    end
    local server = redis.pcall('INFO', 'server')
    local now = type(server) == 'string' and string.match(server, 'run_id:(%x+)') or ''
    if known == data and process == now then
      return till
    end
    if now == '' or process ~= now or not string.find(info, 'master_replid2:0000000000', 1, true) then
      till = math.max(till, begin())
    end
    redis.call('SET', key, now .. ':' .. data .. ':' .. string.format('%.0f', till))
    return till
  end

  local function fromNow()
    return tonumber(us) + PAUSE
  end

  local function ofNode()
    for i = 0, 1023 do
      local key = 'KEY_HEAD' .. i .. '}:lk-server'
      local found = redis.pcall('GET', key)
      if type(found) ~= 'table' then
        return ends(key, fromNow)
      elseif not string.find(found.err, 'non local key', 1, true) then
        break
      end
    end
    return fromNow()
  end

  local left = ends(KEYS[#KEYS], ofNode) - tonumber(us)
  if left > 0 then
    paused = math.ceil(left / 1000)
  end
end
