-- tick: check whether another process already ran this tick, and if not, optionally record that the caller starts it.
-- flags:
--
-- gocron doesn't say which tick is due. A run counts as the current tick if it started within the last nine tenths of
-- the time since the caller's previous tick. The hosts' clocks therefore needn't agree, and their rates may differ by
-- a tenth. The caller's own runs never count, so a retry is safe.
--
-- Replies:
--   -1      no other process has started this tick
--   AGE_MS  another process started this tick that long ago
local lastRunKey = KEYS[1] -- hash: by = process ID, at = Unix time in ms
local processID, sincePreviousTickMs, ttlMs = ARGV[1], ARGV[2], ARGV[3]
local mode = ARGV[4] -- 'check', or 'record' if the caller holds the job's lock

local time = redis.call('TIME')
local nowMs = tonumber(time[1] .. string.sub('000000' .. time[2], -6, -4))

local lastRunBy = redis.call('HGET', lastRunKey, 'by')
if lastRunBy and lastRunBy ~= processID then
  local lastRunMs = tonumber(redis.call('HGET', lastRunKey, 'at') or '') or 0
  local ageMs = nowMs - lastRunMs -- negative if the server's clock was set back
  if ageMs >= 0 and ageMs * 10 < sincePreviousTickMs * 9 then
    return ageMs
  end
end

if mode == 'record' then
  redis.call('HSET', lastRunKey, 'by', processID, 'at', string.format('%.0f', nowMs))
  redis.call('PEXPIRE', lastRunKey, ttlMs)
end
return -1
