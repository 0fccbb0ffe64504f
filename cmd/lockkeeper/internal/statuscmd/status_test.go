package statuscmd

import (
	"encoding/json"
	"errors"
	"fmt"
	"os"
	"regexp"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushcmd"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/schedulecmd"
	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestMain(m *testing.M) {
	clitest.Main(m, cli.Section{Commands: []cli.Command{Command, schedulecmd.Command, flushcmd.Command}})
}

// TestStatus: without a file, the command shows what needs attention, with the output of a failed job.
func TestStatus(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	status := func(more ...string) clitest.Result {
		return clitest.Run(t, append([]string{"status", "--redis", env.Server.URL()}, more...)...)
	}
	status().Assert(t, cli.ExitOK, "OK: nothing needs your attention\n\nno locks are held\n", "")
	status("--check").Assert(t, cli.ExitOK, "OK: nothing needs your attention\n", "")

	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\ntimezone: UTC\njobs:\n  - {name: report, cron: '30 2 * * *', shell: 'echo No space left; exit 3'}\n")
	clitest.Start(t, nil, "schedule", "run", "-f", file, "--redis", env.Server.URL())
	clitest.Start(t, nil, env.Args("run")...)
	redistest.WaitFor(t, "the schedule has a process, and the flush an active one", func() bool {
		flushes := fmt.Sprint(env.Server.Do(t, "HVALS", "lockkeeper:flush:{players}:members"))
		return env.Server.Do(t, "EXISTS", "lockkeeper:schedule:{nightly}:members") == int64(1) && strings.Contains(flushes, `"epoch":1`)
	})
	clitest.Run(t, "schedule", "trigger", "-f", file, "--redis", env.Server.URL(), "report", "--wait")
	redistest.WaitFor(t, "the job's lock is free", func() bool { return env.Server.Do(t, "EXISTS", "lockkeeper:schedule:{nightly/report}") == int64(0) })

	want := regexp.MustCompile(`^RUN FAILED: nightly/report: failed \S+ ago on \S+: exit code 3; see lockkeeper schedule history nightly/report --redis redis://\S+
    No space left

JOB             NEXT +IN +NOW  LAST RUN
nightly/report  \w+ \d+ \w+ (\d{4} )?02:30 UTC .* failed \S+ ago

FLUSH    ACTIVE +STANDBYS  OLDEST CHANGE    PARKED
players  \S+ +0         nothing pending  -

1 lock is held, including job locks; see lockkeeper ls --redis redis://\S+
$`)
	if r := status(); r.Code != cli.ExitOK || !want.MatchString(r.Stdout) {
		t.Errorf("%d %s\n%s", r.Code, r.Stderr, r.Stdout)
	}
	r := status("--check")
	assert.Equal(t, r.Code, cli.ExitFailed, r)
	var o monitor.Overview
	err := json.Unmarshal([]byte(status("--json").Stdout), &o)
	assert.NoError(t, err)
	assert.Equal(t, o.State, monitor.StateFailed)
	assert.Len(t, o.Flushes, 1)

	require.NoError(t, env.App.Set(t.Context(), "player:7", "points", "many"))
	redistest.WaitFor(t, "the parked key is shown with its reason", func() bool {
		return strings.Contains(status().Stdout, "\n    player:7: field \"points\": \"many\" is not a 64-bit integer")
	})
	env.Server.Kill()
	status("--check").Assert(t, cli.ExitUnavailable, "", "connection refused")
}

// readRights are those of the user page in docs/operations/redis-acl.md.
var readRights = strings.Fields("~lockkeeper:* ~{lockkeeper:* -@all +eval +evalsha +time +get +pttl +hget +hgetall +hlen +hscan +lrange +scard +zcard +zrange +scan +hello +ping")

// TestRefusedWrites: no check passes while Redis refuses writes, and the views still work.
func TestRefusedWrites(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	file := clitest.WriteFile(t, "nightly.yaml", "schedule: nightly\ntimezone: UTC\njobs:\n  - {name: report, cron: '30 2 * * *', shell: 'true'}\n")
	url := clitest.CreateUser(t, env.Server, readRights...)
	isOld := redistest.IsRedis6(t)
	if isOld {
		url = env.Server.URL()
	}
	wantRefusal := func(code string) {
		t.Helper()
		for _, args := range [][]string{{"status"}, {"flush", "status", "-f", env.File}, {"schedule", "ls", "-f", file}} {
			for check, exit := range map[string]int{"--check": cli.ExitFailed, "--check=false": cli.ExitOK} {
				r := clitest.Run(t, append(args, "--redis", url, check)...)
				if args[0] == "schedule" && r.Code == cli.ExitUnavailable && strings.Contains(r.Stderr, code) {
					continue // only a full Redis lets a schedule be read
				}
				if r.Code != exit || !strings.HasPrefix(r.Stdout, monitor.StateNoWrites) || strings.Count(r.Stdout, code) != 1 || r.Stderr != "" {
					t.Errorf("%s: %v %s: %+v", code, args, check, r)
				}
			}
		}
	}
	clitest.Run(t, "status", "--check", "--redis", url).Assert(t, cli.ExitOK, "OK", "")
	keys := env.Server.Do(t, "KEYS", "*probe*").([]any)
	assert.LessOrEqual(t, len(keys), 0, keys)

	env.Server.Do(t, "CONFIG", "SET", "maxmemory", "1")
	wantRefusal("OOM")
	env.Server.Do(t, "CONFIG", "SET", "maxmemory", "0")

	env.Server.Do(t, "CONFIG", "SET", "min-replicas-to-write", "1")
	if !isOld { // there, scripts may write all the same
		wantRefusal("NOREPLICAS")
	}
	env.Server.Do(t, "CONFIG", "SET", "min-replicas-to-write", "0")

	env.Server.Do(t, "REPLICAOF", "127.0.0.1", strconv.Itoa(redistest.Start(t, redistest.Args("--repl-diskless-sync-delay", "0")).Port()))
	redistest.WaitFor(t, "the replica has its data", func() bool {
		return strings.Contains(fmt.Sprint(env.Server.Try("INFO", "replication")), "master_link_status:up")
	})
	wantRefusal("READONLY")
	env.Server.Do(t, "REPLICAOF", "NO", "ONE")

	snapshot := env.Server.Dir() + "/dump.rdb"
	require.NoError(t, errors.Join(os.RemoveAll(snapshot), os.Mkdir(snapshot, 0o700)))
	env.Server.Do(t, "CONFIG", "SET", "save", "3600 1")
	env.Server.Do(t, "BGSAVE")
	redistest.WaitFor(t, "the snapshot has failed", func() bool {
		return strings.Contains(env.Server.Do(t, "INFO", "persistence").(string), "rdb_last_bgsave_status:err")
	})
	wantRefusal("MISCONF")
}

// TestRefusedWritesOnCluster: each primary counts.
func TestRefusedWritesOnCluster(t *testing.T) {
	t.Parallel()
	nodes := redistest.StartCluster(t, 2, 0)
	url := "redis-cluster://" + nodes[0].Addr()
	for i, node := range nodes {
		clitest.Run(t, "status", "--check", "--redis", url).Assert(t, cli.ExitOK, "OK", "")
		node.Do(t, "CONFIG", "SET", "maxmemory", "1")
		clitest.Run(t, "status", "--check", "--redis", url).Assert(t, cli.ExitFailed, fmt.Sprintf("the primary of slot %d has reached maxmemory", (i+1)*8192-1), "")
		node.Do(t, "CONFIG", "SET", "maxmemory", "0")
	}
}
