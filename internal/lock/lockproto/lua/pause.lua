-- The failover pause. Requires FAILOVER_PAUSE_US and PAUSE_KEY_PREFIX from scripts.go.
--
-- A restart, a promotion or FLUSHALL can lose locks that are still held, so the server then grants none for a while.
-- The pause key (the string '...:lk-server') detects this by recording which server last granted locks:
--   'RUN_ID:REPLICATION_ID:PAUSE_END'
--   RUN_ID           identifies the Redis process
--   REPLICATION_ID   identifies the data set, and changes on a restart or promotion. It is empty if a hosted service
--                    hides it.
--   PAUSE_END        server time in microseconds, or 0 once a script has seen the pause end, so that setting the clock
--                    back can't revive it. Locks with different settings share it, so it is never shortened.

-- updateFailoverPause starts a pause if the server has changed. It returns the milliseconds for which no lock may be
-- granted, or nil. If it fails, its second result is an error reply.
local function updateFailoverPause(pauseKey, now)
  local replication = redis.pcall('INFO', 'replication')
  if type(replication) == 'table' then
    return nil, {err = 'ERR the failover pause needs INFO in scripts, and so the right +info: ' .. replication.err}
  end
  local replicationId = string.match(replication, 'master_replid:(%x+)') or ''

  -- recordServer stores this server's IDs in a pause key, and returns the key's PAUSE_END. If locks may have been
  -- lost, it gets a new PAUSE_END from startPause.
  local function recordServer(key, startPause)
    local oldRunId, oldReplicationId, oldEnd = string.match(redis.call('GET', key) or '', '^(%x*):(%x*):(%d+)$')
    local pauseEnd = tonumber(oldEnd or 0)
    if pauseEnd > 0 and pauseEnd <= tonumber(now) then
      pauseEnd = 0
      redis.pcall('SET', key, oldRunId .. ':' .. oldReplicationId .. ':0') -- if this fails, the next script tries again
    end
    if oldReplicationId == replicationId and replicationId ~= '' then
      return pauseEnd
    end
    local server = redis.pcall('INFO', 'server')
    local runId = type(server) == 'string' and string.match(server, 'run_id:(%x+)') or ''
    if oldReplicationId == replicationId and oldRunId == runId then
      return pauseEnd
    end
    -- The replication ID also changes, harmlessly, when the first replica connects: same process, no previous ID.
    local isSameProcess = runId ~= '' and oldRunId == runId
    if not (isSameProcess and string.find(replication, 'master_replid2:0000000000', 1, true)) then
      pauseEnd = math.max(pauseEnd, startPause())
    end
    redis.call('SET', key, runId .. ':' .. replicationId .. ':' .. string.format('%.0f', pauseEnd))
    return pauseEnd
  end

  -- On a cluster, each hash slot has a numbered pause key, and a node's slots share the pause of its lowest-numbered
  -- key. Clients can't know which that is, so startNodePause probes for it (with the flag allow-cross-slot-keys).
  local function startNodePause()
    local fullPauseEnd = tonumber(now) + FAILOVER_PAUSE_US
    for i = 0, 1023 do
      local key = PAUSE_KEY_PREFIX .. i .. '}:lk-server'
      local reply = redis.pcall('GET', key)
      if type(reply) ~= 'table' then
        return recordServer(key, function() return fullPauseEnd end)
      end
      if not string.find(reply.err, 'non local key', 1, true) then
        break -- the server doesn't allow probing, so this hash slot gets its own pause
      end
    end
    return fullPauseEnd
  end

  local remainingUs = recordServer(pauseKey, startNodePause) - tonumber(now)
  return remainingUs > 0 and math.ceil(remainingUs / 1000) or nil
end
