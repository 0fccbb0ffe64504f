-- Include for reading a job's state hash. This is also the reference for its fields.
--
-- A run is named 'KIND NUMBER': either 'tick' and its scheduled time in ms, or 'trigger' and the time of the manual
-- request in microseconds. Each attempt of a run has its own fencing token, so ATTEMPT stands for
-- 'FENCE KIND NUMBER'. MS and US are Unix times in milliseconds and microseconds.
--
-- Scheduling:
--   when       TEXT                          a human-readable description of when the job runs
--   last       MS                            all ticks up to this time are done
--   local      LAST_MS TICK_MS LOCAL_TIME    the last done tick as a zoned tick; stale if LAST_MS differs from 'last'
--   missed     MS                            the latest tick that missed its deadline; no tick up to it may start
--                                            (a one-off job's tick plus 1 once its alert has been raised)
--   gap        AFTER_MS BEFORE_MS            no tick in between has started, although 'last' is later; see gap.lua
--   since      MS                            when the job was created, rescheduled, resumed or added back
--   new        MS                            when a scheduler that knew no earlier tick created the hash
--   back       MS                            when a scheduler detected that Redis had lost the hash
-- Attempts:
--   run        ATTEMPT STARTED_US SCHEDULER  the attempt in progress; STARTED_US is the ID that users see
--   started    MS                            when the last attempt started
--   alive      STARTED_US MS                 until when that attempt counts as running, even without its lock
--   ended      ATTEMPT and a trailing space  the last finished attempt
--   outcome    ATTEMPT OUTCOME               the result of the 'ended' attempt
--   output     STARTED_US REASON             why that attempt may have no output: 'empty', 'discarded' or 'gone'
--   retry      FENCE MS                      when that attempt will be retried
--   cut        same as 'ended'               present if that attempt finished without completing its run
--   lost       COUNT                         a leader job's consecutive lost attempts
--   reported   ATTEMPT SCHEDULER_ID          the last attempt that was reported as lost, and by whom
-- Operator requests:
--   pause      JSON                          present while the job is paused
--   switched   US paused|resumed             the last pause or resume
--   trigger    NUMBER JSON                   a manual run that hasn't been claimed
--   canceled   NUMBER JSON                   the last trigger that an operator canceled
--   stop       KIND NUMBER US JSON\nNOTE     a request to stop that run; NOTE goes into the history
--
-- Hosts with different time zone databases can resolve one local time to different instants. A zoned tick therefore
-- includes its local time, in seconds. Its LAST_MS is ahead of TICK_MS; see cron.ZonedTickAt.

-- readDoneUntilMs returns the field 'last', or 0 if it is missing or malformed.
local function readDoneUntilMs(stateKey)
  return tonumber(redis.call('HGET', stateKey, 'last') or '') or 0
end

local function hasPrefix(value, prefix)
  return string.sub(value, 1, #prefix) == prefix
end
