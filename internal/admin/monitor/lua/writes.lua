-- writes: check that the server accepts writes, without changing anything.
-- flags:
--
-- Reply: '', or the error that a write gets. Since Redis 7, the request itself fails with that error instead.
local unusedKey = KEYS[1] -- must not exist

-- Since Redis 7, a server that rejects writes doesn't start a script with these (empty) flags.
local isRedis7OrLater = redis.acl_check_cmd -- this function was added in 7.0
if isRedis7OrLater then
  return ''
end

-- Redis 6 rejects only the write itself, after checking the ACL. XX makes the write a no-op.
local reply = redis.pcall('SET', unusedKey, '', 'XX')
return type(reply) == 'table' and reply.err or ''
