-- poll: read the hash control with a single command, since an idle worker does so each second.
-- flags:   allow-oom
-- KEYS:    1 control
-- ARGV:
-- Returns: {field, value, ...}
return redis.call('HGETALL', KEYS[1])
