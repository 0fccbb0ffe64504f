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

// With the printed rule a worker follows, and the rights of either method satisfy the doctor.
func TestDoctorOfFollow(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--notify-keyspace-events", "KA")).UseTakeMappings(followedMapping)
	rule := diagnose(t, cli.ExitOK, "--redis", env.Server.URL(), "-f", env.File).Rule
	args := []string{"--redis", clitest.CreateUser(t, env.Server, strings.Fields(rule)[5:]...), "-f", env.File}
	wantFollows := func(method string) {
		t.Helper()
		wantFinding(t, diagnose(t, cli.ExitOK, args...), "follow", doctor.OK, "change capture would use "+method)
		worker := clitest.Start(t, nil, append([]string{"flush", "run"}, args...)...)
		worker.WaitForLog("method=" + method)
		worker.SignalAndWait(syscall.SIGTERM)
		worker.WaitForExit()
	}
	change := func(rights ...string) { env.Server.Do(t, append([]string{"ACL", "SETUSER", "locks"}, rights...)...) }
	wantFollows("notifications")
	change("-psubscribe")
	wantFollows("tracking")
	change("+psubscribe", "-client", "+config|get")
	wantFollows("notifications")
	change("-sadd")
	wantFinding(t, diagnose(t, cli.ExitOK, args...), "follow", doctor.Warning, "a worker would scan")
	change("+sadd", "resetchannels", "&lockkeeper:wake:*")
	wantFinding(t, diagnose(t, cli.ExitOK, args...), "follow", doctor.Warning, "ACL SETUSER locks &* +psubscribe +client|id +client|tracking +sadd")
}

func TestRuleForFollowedJSON(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes")).UseTakeMappings(
		"  - {keys: 'user:{id}', source: json, follow: true, table: users, create: true, key: {id: int64}, columns: {name: text}}\n")
	rule := diagnose(t, cli.ExitOK, "--redis", env.Server.URL(), "-f", env.File).Rule
	env.Server.Do(t, strings.Fields(rule)...)
}

// Rights to channels came with Redis 6.2: https://redis.io/docs/latest/commands/acl-setuser/#history
func TestRuleForRedis60(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	old := redistest.Service{Text: strings.NewReplacer("redis_version:", "redis_version:6.0.20\r\nreal_version:").Replace}
	rule := diagnose(t, cli.ExitOK, "--redis", "redis://"+old.Start(t, server)).Rule
	assert.Contains(t, rule, "~{lockkeeper:* -@all")
}
