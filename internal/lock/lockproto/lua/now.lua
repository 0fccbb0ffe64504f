-- Declares now: the server time in microseconds, as a decimal string. Comparing the lengths and then the digits of such
-- times is faster than converting them.
local time = redis.call('TIME')
local now = #time[2] == 6 and time[1] .. time[2] or time[1] .. string.sub('000000' .. time[2], -6)
