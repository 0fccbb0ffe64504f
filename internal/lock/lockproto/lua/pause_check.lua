-- Declares pauseMs: how long the failover pause still forbids grants, or nil. Requires pauseKey and now.
-- If the pause can't be checked, the script ends with an error.
local pauseMs, pauseError
if pauseKey then
  -- include: pause.lua
  pauseMs, pauseError = updateFailoverPause(pauseKey, now)
  if pauseError then
    return pauseError
  end
end
