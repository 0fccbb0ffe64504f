package redistest

import (
	"os/exec"
	"strings"
	"testing"
)

// IsRedis6 reports whether the test servers are Redis 6, the oldest supported major version.
func IsRedis6(tb testing.TB) bool {
	tb.Helper()
	output, err := exec.Command(Program(tb), "--version").Output()
	if err != nil {
		tb.Fatalf("redistest: read the server's version: %v", err)
	}

	return strings.Contains(string(output), " v=6.")
}

// SkipOnRedis6 skips a test that needs a feature that Redis 6 lacks.
func SkipOnRedis6(tb testing.TB, feature string) {
	tb.Helper()
	if IsRedis6(tb) {
		tb.Skip("Redis 6 lacks " + feature)
	}
}

// ACLName returns the name under which the server denies and logs a command. Redis 6 can't deny a single subcommand,
// so there "pubsub|numsub" becomes "pubsub".
func ACLName(tb testing.TB, command string) string {
	tb.Helper()
	if parent, _, isSubcommand := strings.Cut(command, "|"); isSubcommand && IsRedis6(tb) {
		return parent
	}

	return command
}

// expireTimeScript emulates PEXPIRETIME where it is missing. To be exact, it retries until it has read the TTL and the
// clock within the same millisecond.
const expireTimeScript = `
local expireTime = redis.pcall('PEXPIRETIME', KEYS[1])
if type(expireTime) == 'number' then
  return expireTime
end

local function nowMillis()
  local time = redis.call('TIME')
  return time[1] * 1000 + math.floor(time[2] / 1000)
end
while true do
  local now = nowMillis()
  local ttl = redis.call('PTTL', KEYS[1])
  if now == nowMillis() then
    return ttl < 0 and ttl or now + ttl
  end
end`

// ExpireTime returns the result of PEXPIRETIME, even on Redis 6.
func (s *Server) ExpireTime(tb testing.TB, key string) int64 {
	tb.Helper()
	return s.Do(tb, "EVAL", expireTimeScript, "1", key).(int64)
}
