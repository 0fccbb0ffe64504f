package doctor_test

import (
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

const followedMapping = `  - {keys: "fans:{id}", source: set, follow: true, table: fan, create: true, key: {id: int64}, columns: {member: text}}
`

// The printed ACL rule is sufficient for change capture, and so are the permissions of either method alone.
func TestDoctorChecksChangeCapturePermissions(t *testing.T) {
	t.Parallel()
	serverArgs := redistest.Args("--appendonly", "yes", "--notify-keyspace-events", "KA")
	env := clitest.NewFlushEnv(t, "", serverArgs).UseTakeMappings(followedMapping)
	rule := diagnose(t, cli.ExitOK, "--redis", env.Server.URL(), "-f", env.File).Rule
	args := []string{"--redis", clitest.CreateUser(t, env.Server, permissionsOf(rule)...), "-f", env.File}

	assertCaptureMethod := func(method string) {
		t.Helper()
		assertFinding(t, diagnose(t, cli.ExitOK, args...), "follow", doctor.OK, "change capture would use "+method)
		worker := clitest.Start(t, nil, append([]string{"flush", "run"}, args...)...)
		worker.WaitForLog("method=" + method)
		worker.SignalAndWait(syscall.SIGTERM)
		worker.WaitForExit()
	}
	setACL := func(rules ...string) { env.Server.Do(t, append([]string{"ACL", "SETUSER", "locks"}, rules...)...) }

	assertCaptureMethod("notifications")

	setACL("-psubscribe")
	assertCaptureMethod("tracking")

	setACL("+psubscribe", "-client", "+config|get")
	assertCaptureMethod("notifications")

	setACL("-sadd")
	assertFinding(t, diagnose(t, cli.ExitOK, args...), "follow", doctor.Warning, "a worker would scan")

	setACL("+sadd", "resetchannels", "&lockkeeper:wake:*")
	report := diagnose(t, cli.ExitOK, args...)
	assertFinding(t, report, "follow", doctor.Warning, "ACL SETUSER locks &* +psubscribe +client|id +client|tracking +sadd")
}

func TestRuleForFollowedJSONIsValid(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes")).UseTakeMappings(
		"  - {keys: 'user:{id}', source: json, follow: true, table: users, create: true, key: {id: int64}, columns: {name: text}}\n")
	rule := diagnose(t, cli.ExitOK, "--redis", env.Server.URL(), "-f", env.File).Rule

	env.Server.Do(t, strings.Fields(rule)...) // fails the test if Redis rejects the rule
}

// Redis 6.2 added channel permissions: https://redis.io/docs/latest/commands/acl-setuser/#history
func TestRuleOmitsChannelsOnRedis60(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	claimRedis60 := strings.NewReplacer("redis_version:", "redis_version:6.0.20\r\nreal_version:").Replace
	old := redistest.Service{Text: claimRedis60}

	rule := diagnose(t, cli.ExitOK, "--redis", "redis://"+old.Start(t, server)).Rule

	assert.Contains(t, rule, "~{lockkeeper:* -@all")
}
