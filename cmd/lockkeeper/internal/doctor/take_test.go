package doctor_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/doctor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const pagedMappings = `  - {keys: fans, source: set, take: true, table: fan, create: true, each: {name: "{id}"}, key: {id: int64}}
  - {keys: board, source: zset, table: board, create: true, each: {name: "{id}"}, key: {id: int64}, columns: {score: float64}}
`

// printedRights returns the rights of the ACL line that the doctor prints for a user who lacks some.
func printedRights(t *testing.T, args ...string) []string {
	t.Helper()
	for _, f := range diagnose(t, cli.ExitFailed, args...).Findings {
		if f.Check == "rights" {
			return strings.Fields(f.Commands[len(f.Commands)-1])[5:]
		}
	}
	t.Fatal("the doctor says nothing about rights")
	return nil
}

// wantAllWritten gives each mapping an entry, and lets a worker write them.
func wantAllWritten(env *clitest.FlushEnv, args ...string) {
	t := env.T
	t.Helper()
	for _, command := range [][]any{{"HSET", "views", "post_1", 1}, {"SET", "likes:1", 2}, {"RPUSH", "log", `{"n":3}`}, {"SADD", "fans", 4}, {"ZADD", "board", 1, 5}} {
		require.NoError(t, env.Redis.Do(t.Context(), command...).Err())
	}
	clitest.Start(t, nil, append([]string{"flush", "run"}, args...)...).WaitForLog("term began")
	redistest.WaitFor(t, "all entries are written", func() bool {
		var found int
		return env.App.DB.QueryRow("SELECT 1 FROM post, event, fan, board WHERE views = 101 AND likes = 12 AND n = 3 AND fan.id = 4 AND board.id = 5").Scan(&found) == nil
	})
}

// TestDoctorOfTake: the printed rights are enough for a worker on a server with a replica, and mirrors get no more than before.
func TestDoctorOfTake(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--repl-diskless-sync-delay", "0"))
	redistest.Start(t, redistest.Args("--replicaof", "127.0.0.1", fmt.Sprint(env.Server.Port())))
	redistest.WaitFor(t, "the replica follows", func() bool {
		return strings.Contains(env.Server.Do(t, "INFO", "replication").(string), "state=online")
	})
	url := clitest.CreateUser(t, env.Server, clitest.MinimalPermissions(t)...)
	ofMirrors := printedRights(t, "--redis", url, "-f", env.File)
	args := []string{"--redis", url, "-f", env.UseTakeMappings(pagedMappings).File}
	printed := printedRights(t, args...)
	further := slices.DeleteFunc(slices.Clone(printed), func(right string) bool { return slices.Contains(ofMirrors, right) })
	got := strings.Join(further, " ")
	assert.Equal(t, got, "~views ~likes:* ~log ~fans ~board +ltrim +sscan +wait +zscan")
	lacks := diagnose(t, cli.ExitFailed, args...)
	wantFinding(t, lacks, "rights", doctor.Serious, "+ltrim +sscan +zscan\n")
	wantFinding(t, lacks, "take", doctor.Serious, "ACL SETUSER locks +wait")

	clitest.CreateUser(t, env.Server, printed...)
	wantAllWritten(env, args...)
	clitest.Run(t, append([]string{"flush", "drain", "--timeout=1m"}, args...)...).Assert(t, cli.ExitOK, "is drained", "")
	wantFinding(t, diagnose(t, cli.ExitOK, args...), "database", doctor.OK, "")

	env.SimulateRestore()
	env.Server.Do(t, "CONFIG", "SET", "appendonly", "no")
	env.Server.Do(t, "CONFIG", "SET", "maxmemory", "100mb")
	env.Server.Do(t, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	r := diagnose(t, cli.ExitFailed, args...)
	wantFinding(t, r, "database", doctor.Serious, "flush resume --accept-restored -f ")
	wantFinding(t, r, "take", doctor.Serious, "even with --allow-eviction")
	wantFinding(t, r, "take", doctor.Warning, "the last snapshot restores")
	env.Exec("DROP TABLE lockkeeper_parked")
	wantFinding(t, diagnose(t, cli.ExitFailed, args...), "tables", doctor.Serious, "check the table lockkeeper_parked")
}

// The doctor calls take safe where the worker waits for the replica, and only there.
func TestDoctorTriesToWait(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")).UseTakeMappings("")
	replica := redistest.Start(t, redistest.Args("--replicaof", "127.0.0.1", fmt.Sprint(env.Server.Port())))
	redistest.WaitFor(t, "the replica follows", func() bool {
		return strings.Contains(env.Server.Do(t, "INFO", "replication").(string), "state=online")
	})
	behind := func(service redistest.Service) *doctor.Report {
		env.Server.Do(t, "SCRIPT", "FLUSH") // a service sees a script only if the server does not know it
		return diagnose(t, cli.ExitOK, "-f", env.File, "--redis", "redis://"+service.Start(t, env.Server))
	}
	redistest.WaitFor(t, "the doctor calls take safe", func() bool { // a new or starved replica confirms late
		return slices.ContainsFunc(behind(redistest.WithoutInfoInScripts()).Findings, func(f doctor.Finding) bool {
			return f.Check == "take" && f.Level == doctor.OK
		})
	})
	refusesWait := redistest.Service{Command: func(words []string) []string {
		if strings.EqualFold(words[0], "WAIT") {
			return []string{"EVAL", "return {err = 'ERR command is not allowed'}", "0"}
		}
		return words
	}}
	wantFinding(t, behind(refusesWait), "take", doctor.Warning, "the server refuses WAIT")
	wantFinding(t, behind(redistest.WithPolicy("eviction")), "take", doctor.Warning, "an unrecognized eviction policy")
	silent := redistest.Service{Text: strings.NewReplacer(",lag=0", ",lag=7", ",lag=1", ",lag=7").Replace}
	wantFinding(t, behind(silent), "take", doctor.Warning, "only 0 of the 1")
	replica.Pause()
	wantFinding(t, behind(redistest.WithoutInfoInScripts()), "take", doctor.Warning, "WAIT reports fewer")
}

// TestTakeOnACluster: fixed names and take need no scan, and the printed rights cover the parcels of a prefix with braces.
func TestTakeOnACluster(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "a cluster")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--cluster-enabled", "yes")).UseTakeMappings(pagedMappings)
	slots := []string{"CLUSTER", "ADDSLOTS"}
	for slot := range 16384 {
		slots = append(slots, fmt.Sprint(slot))
	}
	env.Server.Do(t, slots...)
	redistest.WaitFor(t, "the cluster is up", func() bool { return strings.Contains(env.Server.Do(t, "CLUSTER", "INFO").(string), "cluster_state:ok") })
	clitest.CreateUser(t, env.Server, append(clitest.MinimalPermissions(t), "+cluster|slots")...)
	args := []string{"--redis", strings.Replace(clitest.ClusterURL(env.Server), "://", "://locks:pw@", 1), "--prefix={app}:", "-f", env.File}
	clitest.CreateUser(t, env.Server, printedRights(t, args...)...)
	wantAllWritten(env, args...)
}
