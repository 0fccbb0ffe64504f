-- slots: do nothing. A server with hash slots refuses the request before the script runs.
-- flags:   no-writes
-- KEYS:    keys of different slots
-- ARGV:
-- Returns: 1
return 1
