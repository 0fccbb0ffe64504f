-- A scan cursor is only valid in the server process that returned it, because each process seeds its hash function at
-- random. After a restart, a failover or a slot migration, Redis still accepts the cursor, but skips items.
--
-- A bound cursor therefore names its process, as in '17@RUN_ID'. The cursor '0', which starts and ends a scan, is valid
-- everywhere, so a key that fits in one page costs no INFO. If the server hides its run_id, all processes look alike.

-- readRunId returns the ID of the server process, or '' if it is hidden.
local function readRunId()
  local ok, info = pcall(redis.call, 'INFO', 'server')
  return ok and type(info) == 'string' and string.match(info, 'run_id:(%x+)') or ''
end

-- bindCursor binds a cursor to this process. server is a table, initially empty, that caches the run ID.
local function bindCursor(server, cursor)
  if cursor == '0' then
    return cursor
  end
  server.runId = server.runId or readRunId()
  return cursor .. '@' .. server.runId
end

-- resumeCursor returns the cursor to pass to Redis, and 1 if the scan has to start over or else 0.
local function resumeCursor(server, boundCursor)
  local cursor = string.match(boundCursor, '^[^@]*')
  if bindCursor(server, cursor) ~= boundCursor then
    return '0', 1
  end
  return cursor, 0
end
