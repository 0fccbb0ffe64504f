package doctor_test

import (
	"crypto/x509"
	"encoding/json"
	"fmt"
	"slices"
	"strings"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// diagnose runs the doctor and returns its report. Tests must ignore the findings about latency, stalls and
// clocks, because the machine may be busy.
func diagnose(t *testing.T, code int, args ...string) *doctor.Report {
	t.Helper()
	r := clitest.Run(t, append([]string{"doctor", "--json"}, args...)...)
	r.Assert(t, code, "", "")
	if r.Stderr != "" {
		t.Errorf("%q: on standard error: %s", args, r.Stderr)
	}
	report := &doctor.Report{}
	require.NoError(t, json.Unmarshal([]byte(r.Stdout), report), r.Stdout)
	return report
}

// wantFinding fails the test if the check has no finding with this level and text.
func wantFinding(t *testing.T, r *doctor.Report, check string, level doctor.Level, text string) {
	t.Helper()
	for _, f := range r.Findings {
		if f.Check == check && f.Level == level && strings.Contains(f.What+"\n"+f.Why+"\n"+strings.Join(f.Commands, "\n"), text) {
			return
		}
	}
	t.Errorf("no %s of the check %s with %q in %+v", level, check, text, r.Findings)
}

// wantWell fails the test if a check reports a problem, except for some checks.
func wantWell(t *testing.T, r *doctor.Report, except ...string) {
	t.Helper()
	except = append(except, "latency", "stalls", "clock")
	for _, f := range r.Findings {
		if f.Level != doctor.OK && !slices.Contains(except, f.Check) {
			t.Errorf("%+v", f)
		}
	}
}

func TestDoctor(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	wantWell(t, diagnose(t, cli.ExitOK, "--redis", server.URL(), "--schedule"))
	clitest.Run(t, "doctor", "--redis", server.URL()).Assert(t, cli.ExitOK, "\nverdict  ", "")
	if n := server.Do(t, "DBSIZE"); n != int64(0) {
		t.Errorf("%d keys are left", n)
	}

	for _, setting := range []string{
		"appendonly no", "maxmemory 100mb", "maxmemory-policy allkeys-lru", "min-replicas-to-write 2", "timeout 1", "tcp-keepalive 0",
		"lua-time-limit 0", "maxclients 5", "client-output-buffer-limit pubsub 1000 0 0",
	} {
		name, value, _ := strings.Cut(setting, " ")
		server.Do(t, "CONFIG", "SET", name, value)
	}
	r := diagnose(t, cli.ExitFailed, "--redis", server.URL())
	wantFinding(t, r, "persistence", doctor.Warning, "loses everything")
	wantFinding(t, r, "eviction", doctor.Serious, "CONFIG SET maxmemory-policy noeviction")
	if !redistest.IsRedis6(t) { // its scripts ignore min-replicas-to-write
		wantFinding(t, r, "replicas", doctor.Serious, "requires 2 replicas but has 0")
	}
	wantFinding(t, r, "connections", doctor.Warning, "idle for 1 s")
	wantFinding(t, r, "subscriptions", doctor.Warning, "tcp-keepalive 0")
	wantFinding(t, r, "subscriptions", doctor.Warning, "1000 bytes")
	wantFinding(t, r, "scripts", doctor.Warning, "can't be killed")
	assert.Equal(t, r.Verdict, doctor.Serious)
	assert.Equal(t, r.Findings[0].Level, doctor.Serious)
	if text := clitest.Run(t, "doctor", "--redis", server.URL()); text.Code != cli.ExitFailed || text.Stderr != "" || strings.Contains(text.Stdout, "\x1b") {
		t.Errorf("as text: %+v", text)
	}
}

func TestDoctorOfReplicas(t *testing.T) {
	t.Parallel()
	primary := redistest.Start(t, redistest.Args("--appendonly", "yes", "--repl-diskless-sync-delay", "0"))
	replica := redistest.Start(t, redistest.Args("--replicaof", "127.0.0.1", fmt.Sprint(primary.Port())))
	redistest.WaitFor(t, "the replica follows", func() bool {
		return strings.Contains(primary.Do(t, "INFO", "replication").(string), "state=online")
	})
	if !redistest.IsRedis6(t) { // its scripts ignore min-replicas-to-write
		wantFinding(t, diagnose(t, cli.ExitOK, "--redis", primary.URL()), "replicas", doctor.Warning, "CONFIG SET min-replicas-to-write 1")
	}
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", primary.URL(), "--replicas", "2"), "lock", doctor.Serious, "of 2 replicas have the lock")
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", replica.URL()), "role", doctor.Serious, "lockkeeper doctor --redis "+primary.URL())
}

// Without ASKING, a client can't renew a lock whose hash slot is migrating.
func TestClusterRuleAllowsAsking(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--cluster-enabled", "yes"))
	server.Do(t, "CLUSTER", "ADDSLOTS", "0") // enough for the client to find the node
	r := diagnose(t, cli.ExitFailed, "--redis", clitest.ClusterURL(server))
	if !strings.Contains(r.Rule, " +asking ") {
		t.Errorf("got the rule %q, want one with +asking", r.Rule)
	}
}

func TestDoctorWarnsIfAskingIsDenied(t *testing.T) {
	t.Parallel()
	node := redistest.StartCluster(t, 1, 0)[0]
	node.Do(t, "ACL", "SETUSER", "default", "-asking")

	report := diagnose(t, cli.ExitOK, "--redis", clitest.ClusterURL(node))

	wantFinding(t, report, "rights", doctor.Warning, "ACL SETUSER default +asking")
}

func TestDoctorOfACluster(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--cluster-enabled", "yes"))
	r := diagnose(t, cli.ExitFailed, "--redis", server.URL())
	wantFinding(t, r, "cluster", doctor.Serious, "serves 0 of its 16384 slots (state fail)")
	wantFinding(t, r, "lock", doctor.Serious, "CLUSTERDOWN")
	wantWell(t, r, "cluster", "lock", "persistence", "failover")
}

// TestDoctorOfRights: a user with the least rights lacks none, and the doctor says what it could not read.
// For a user who lacks some, the doctor prints the commands that grant them.
func TestDoctorOfRights(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--appendfsync", "always")).Migrate()
	least := clitest.MinimalPermissions(t)
	locks := diagnose(t, cli.ExitOK, "--redis", clitest.CreateUser(t, env.Server, least...))
	wantWell(t, locks, "settings")
	wantFinding(t, locks, "settings", doctor.Note, "CONFIG was denied")
	wantFinding(t, locks, "rights", doctor.OK, "has all required permissions")

	url := clitest.CreateUser(t, env.Server, slices.DeleteFunc(slices.Clone(least), func(r string) bool { return r == "+zadd" || r == "+info" })...)
	args := []string{"--redis", url, "-f", env.File, "--schedule"}
	lacks := diagnose(t, cli.ExitFailed, args...)
	wantFinding(t, lacks, "rights", doctor.Serious, "ACL SETUSER locks ~player:* ~tags:* +zadd +dbsize")
	wantFinding(t, lacks, "rights", doctor.Warning, "ACL SETUSER locks +info")
	for _, f := range lacks.Findings {
		if f.Check == "rights" {
			env.Server.Do(t, strings.Fields(f.Commands[0])...)
		}
	}
	wantFinding(t, diagnose(t, cli.ExitOK, args...), "rights", doctor.OK, "has all required permissions")

	env.Server.Do(t, "ACL", "SETUSER", "locks", "reset", "on", ">pw")
	env.Server.Do(t, strings.Fields(strings.Replace(lacks.Rule, ">PASSWORD", ">pw", 1))...)
	wantFinding(t, diagnose(t, cli.ExitOK, args...), "rights", doctor.OK, "has all required permissions")

	env.Server.Do(t, "ACL", "SETUSER", "locks", "-eval")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "rights", doctor.Serious, "lacks +eval")
	env.Server.Do(t, "ACL", "SETUSER", "locks", "+eval", "-select")
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", url+"/3"), "rights", doctor.Serious, "lacks +select")
}

func TestDoctorOfKeys(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, command := range []string{
		"SET lockkeeper:good lk1:a.b:5:6:me PX 60000", "SET lockkeeper:forever somebody", "HSET lockkeeper:cart a b", "SET other x",
		"SET {lockkeeper:good}:lk-fence 9000000000000000 PX 60000", "LPUSH {lockkeeper:good}:lk-line x",
		"ZADD lockkeeper:flush:{old}:dirty 1700000000000000 player:1", "HSET lockkeeper:flush:{old}:versions player:1 5U",
		"SET lockkeeper:flush:{new} x PX 60000", "ZADD lockkeeper:flush:{new}:dirty 1700000000000000 player:1",
	} {
		server.Do(t, strings.Fields(command)...)
	}
	r := diagnose(t, cli.ExitOK, "--redis", server.URL())
	wantFinding(t, r, "keys", doctor.Warning, `1 lock has no TTL: "lockkeeper:forever"`)
	wantFinding(t, r, "keys", doctor.Warning, `"lockkeeper:cart"`)
	wantFinding(t, r, "keys", doctor.Warning, `"{lockkeeper:good}:lk-line"`)
	wantFinding(t, r, "keys", doctor.Warning, "flush job old has no worker and 1 pending change")
	wantFinding(t, r, "clock", doctor.Warning, "a stored fencing token is")
	for _, f := range r.Findings {
		assert.NotContains(t, f.What, "flush job new", f)
	}
	wantFinding(t, diagnose(t, cli.ExitOK, "--redis", clitest.CreateUser(t, server, clitest.MinimalPermissions(t)...)), "keys", doctor.Warning, `"lockkeeper:cart"`)
	server.Do(t, "FLUSHALL")
	server.Do(t, "HSET", "lockkeeper:gocron:{short}:last", "by", "somebody", "at", "1700000000000")
	wantFinding(t, diagnose(t, cli.ExitOK, "--redis", server.URL()), "keys", doctor.OK, "no problems found in 1 key")
	server.Do(t, "FLUSHALL")
	server.Do(t, "SET", "mine", "x")
	wantFinding(t, diagnose(t, cli.ExitOK, "--redis", server.URL(), "--prefix", ""), "keys", doctor.OK, "no problems found in 1 key")
}

func TestDoctorOfADatabase(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	args := []string{"--redis", env.Server.URL(), "-f", env.File}
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "database", doctor.Serious, "no such file; to create it, run lockkeeper flush migrate -f ")
	env.Migrate()
	r := diagnose(t, cli.ExitOK, args...)
	wantWell(t, r)
	wantFinding(t, r, "database", doctor.OK, "SQLite 3.")
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	worker.SignalAndWait(syscall.SIGTERM)
	env.Server.Do(t, "FLUSHALL")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "database", doctor.Serious, "lockkeeper flush load --dry-run -f ")
	env.Flush("load").Assert(t, cli.ExitOK, "", "")
	env.Server.Do(t, "SADD", "{lockkeeper:7}:flush:players:lk-load:ID", "the member of a key that a load builds")
	wantWell(t, diagnose(t, cli.ExitOK, args...))
	env.Server.Do(t, "HSET", "lockkeeper:flush:{players}:control", "database", "ANOTHER")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "database", doctor.Serious, "ANOTHER")
	env.Exec("DROP TABLE tag")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "tables", doctor.Serious, "table tag does not fit")
	env.Exec("DROP TABLE lockkeeper_fence")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "tables", doctor.Serious, "lockkeeper_fence")
}

// TestDoctorOfADisabledCommand: the doctor names the command that run lacks.
func TestDoctorOfADisabledCommand(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--rename-command", "EVALSHA", ""))
	wantError := "unknown command 'evalsha'"
	if redistest.IsRedis6(t) {
		wantError = "unknown command `evalsha`"
	}
	clitest.Run(t, "run", "report", "--redis", server.URL(), "--", "true").Assert(t, cli.ExitUnavailable, "", wantError)
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", server.URL()), "rights", doctor.Serious, "this server does not provide EVALSHA (disabled, renamed")
}

// TestDoctorOfASchedule: with the file of a schedule, the doctor checks the rights of schedules.
func TestDoctorOfASchedule(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	url := clitest.CreateUser(t, server, clitest.MinimalPermissions(t)...)
	nightly := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\njobs: [{name: report, every: 1h, run: [report]}]\n")
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", url, "-f", nightly), "rights", doctor.Serious, "lacks +hgetall +hexists +hincrby")
	server.Do(t, append([]string{"ACL", "SETUSER", "locks"}, strings.Fields("+hgetall +hexists +hincrby +lpush +ltrim +lrange")...)...)
	wantFinding(t, diagnose(t, cli.ExitOK, "--redis", url, "-f", nightly), "rights", doctor.OK, "has all required permissions")

	crontab := clitest.WriteFile(t, "nightly", "CRON_TZ=UTC\n30 2 * * * /usr/bin/report\n")
	wantFinding(t, diagnose(t, cli.ExitOK, "--redis", url, "--crontab", crontab), "rights", doctor.OK, "has all required permissions")
	server.Do(t, "ACL", "SETUSER", "locks", "-hgetall")
	wantFinding(t, diagnose(t, cli.ExitFailed, "--redis", url, "--crontab", crontab), "rights", doctor.Serious, "lacks +hgetall")
	clitest.Run(t, "doctor", "-f", crontab).Assert(t, cli.ExitUsage, "", "this is a crontab, not YAML; pass it to lockkeeper schedule or lockkeeper doctor with --crontab")
	clitest.Run(t, "doctor", "--crontab", clitest.WriteFile(t, "system", "CRON_TZ=UTC\n30 2 * * *\n")).Assert(t, cli.ExitUsage, "", ":2:1: expected NAME=value, or ")

	bad := clitest.WriteFile(t, "bad.yaml", "schedule: nightly\njobs: [{name: report, run: [report]}]\n")
	clitest.Run(t, "doctor", "-f", bad).Assert(t, cli.ExitUsage, "", "lockkeeper: 1 error; nothing was changed\n"+bad+":2:")
}

func TestDoctorUnreachable(t *testing.T) {
	t.Parallel()
	clitest.Run(t, "doctor").Assert(t, cli.ExitUnavailable, "", "lockkeeper: no answer from Redis at "+clitest.ClosedAddr()+": ")
	server := redistest.Start(t, redistest.Args("--requirepass", "secret"))
	clitest.Run(t, "doctor", "--redis", server.URL()).Assert(t, cli.ExitUnavailable, "", "NOAUTH Authentication required; set LOCKKEEPER_REDIS_PASSWORD\n")
	clitest.Run(t, "doctor", "--redis", server.URL(), "--ttl", "0").Assert(t, cli.ExitUsage, "", "--ttl 0s: must be greater than 0")
	r := diagnose(t, cli.ExitOK, "--redis", "redis://:secret@"+server.Addr())
	wantFinding(t, r, "password", doctor.OK, "Redis requires a password")
	assert.NotContains(t, fmt.Sprint(r), "secret", "the report has the password")
	server.Pause()
	defer server.Resume()
	clitest.Run(t, "doctor", "--redis", server.URL()).Assert(t, cli.ExitUnavailable, "", "the server may be overloaded or blocked by a firewall")
}

// TestDoctorOfTLS: the error names the mistake if only the client or only the server uses TLS.
func TestDoctorOfTLS(t *testing.T) {
	t.Parallel()
	secure, plain := redistest.Start(t, redistest.TLS()), redistest.Start(t)
	_, _ = x509.SystemCertPool() // loads the certificates now: on a busy machine, that can take as long as a request may
	clitest.Run(t, "doctor", "--redis", "redis://"+secure.Addr()).Assert(t, cli.ExitUnavailable, "", "rediss")
	clitest.Run(t, "doctor", "--redis", secure.URL()).Assert(t, cli.ExitUnavailable, "", "specify its CA certificate with --redis-ca-file")
	clitest.Run(t, "doctor", "--redis", "rediss://"+plain.Addr()).Assert(t, cli.ExitUnavailable, "", "the server does not support TLS: use redis instead of rediss in the URL")
}

// TestWaitingCommandNamesTheWayOut: the log of a command that waits has the doctor's advice.
func TestWaitingCommandNamesTheWayOut(t *testing.T) {
	t.Parallel()
	secure, plain := redistest.Start(t, redistest.TLS()), redistest.Start(t)
	for url, advice := range map[string]string{
		"redis://" + secure.Addr():                     "use rediss instead",
		"redis-cluster://" + secure.Addr():             "use rediss instead",
		"rediss://" + plain.Addr():                     "use redis instead",
		secure.URL():                                   "with --redis-ca-file (for self-signed certificates, see docs/operations/redis.md#tls)",
		"rediss-sentinel://" + secure.Addr() + "/main": "its CA certificate with --redis-ca-file",
	} {
		clitest.Start(t, nil, "run", "report", "--redis", url, "--", "true").WaitForLog(advice)
	}
}

// TestDoctorOfAReader: a user who may only read gets a report, and the doctor advises nothing that it could not try.
func TestDoctorOfAReader(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	for _, lacks := range []string{"-@write", "-set", "-del"} {
		r := diagnose(t, cli.ExitFailed, "--redis", clitest.CreateUser(t, server, "~*", "&*", "+@all", lacks))
		wantFinding(t, r, "lock", doctor.Note, "could not test locking or the failover pause")
		wantFinding(t, r, "persistence", doctor.Warning, "loses everything")
		if said := fmt.Sprint(r); strings.Contains(said, "--failover-pause") || server.Do(t, "DBSIZE") != int64(0) {
			t.Errorf("with %s, the keys are %q, and the doctor says %s", lacks, server.Do(t, "KEYS", "*"), said)
		}
	}
}

func TestDoctorAdvisesNoLoadOfWhatIsTaken(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	env.Server.Do(t, "SET", "likes:1", "5")
	env.Server.Do(t, "SAVE") // the restart brings this entry back, and none of the job's own keys
	worker := clitest.Start(t, nil, env.Args("run")...)
	worker.WaitForLog("term began")
	worker.SignalAndWait(syscall.SIGTERM)
	env.Server.Restart()
	r := diagnose(t, cli.ExitFailed, "--redis", env.Server.URL(), "-f", env.File)
	wantFinding(t, r, "database", doctor.Serious, "lockkeeper flush resume --accept-empty -f ")
	wantFinding(t, r, "database", doctor.Serious, "lockkeeper flush status -f "+env.File+" --redis "+env.Server.URL())
}

func TestDoctorLeavesStatementsToMigrate(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	for _, c := range [][2]string{{"post", "visible to this database user"}, {"lockkeeper_parked", "INSERT and DELETE"}} {
		env.Exec("DROP TABLE " + c[0])
		r := diagnose(t, cli.ExitFailed, "--redis", env.Server.URL(), "-f", env.File)
		wantFinding(t, r, "tables", doctor.Serious, c[1])
		if said := fmt.Sprint(r); strings.Contains(said, "CREATE TABLE") {
			t.Errorf("without %s, the doctor says %s", c[0], said)
		}
	}
}
