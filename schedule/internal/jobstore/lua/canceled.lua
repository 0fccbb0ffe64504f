-- canceled: read the record of a job's last canceled trigger, which control.lua writes.
-- flags:    no-writes
--
-- Reply: 'NUMBER JSON', with the trigger's ID and who canceled it, or '' if there is none.
local stateKey = KEYS[1] -- hash; see state.lua

return redis.call('HGET', stateKey, 'canceled') or ''
