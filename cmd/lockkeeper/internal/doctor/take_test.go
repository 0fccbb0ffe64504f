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
  - {keys: board, source: zset, missing: keep, table: board, create: true, each: {name: "{id}"}, key: {id: int64}, columns: {score: float64}}
`

// printedPermissions returns the permissions in the full ACL rule that doctor reports when some are missing.
func printedPermissions(t *testing.T, args ...string) []string {
	t.Helper()
	return permissionsOf(diagnose(t, cli.ExitFailed, args...).Rule)
}

// assertWorkerFlushes adds an entry for each mapping, starts a worker and waits for the rows.
func assertWorkerFlushes(env *clitest.FlushEnv, args ...string) {
	t := env.T
	t.Helper()
	for _, command := range [][]any{
		{"HSET", "views", "post_1", 1}, {"SET", "likes:1", 2}, {"RPUSH", "log", `{"n":3}`},
		{"SADD", "fans", 4}, {"ZADD", "board", 1, 5},
	} {
		require.NoError(t, env.Redis.Do(t.Context(), command...).Err())
	}

	clitest.Start(t, nil, append([]string{"flush", "run"}, args...)...).WaitForLog("term began")
	redistest.WaitFor(t, "all entries are written", func() bool {
		const query = "SELECT 1 FROM post, event, fan, board " +
			"WHERE views = 101 AND likes = 12 AND n = 3 AND fan.id = 4 AND board.id = 5"
		var found int
		return env.App.DB.QueryRow(query).Scan(&found) == nil
	})
}

// The printed permissions are sufficient on a server with a replica. Jobs without take don't get the extra ones.
func TestDoctorChecksTakeMappings(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--appendonly", "yes", "--repl-diskless-sync-delay", "0"))
	startReplica(t, env.Server)

	url := clitest.CreateUser(t, env.Server, clitest.MinimalPermissions(t)...)
	withoutTake := printedPermissions(t, "--redis", url, "-f", env.File)
	args := []string{"--redis", url, "-f", env.UseTakeMappings(pagedMappings).File}
	printed := printedPermissions(t, args...)
	extra := slices.DeleteFunc(slices.Clone(printed), func(p string) bool { return slices.Contains(withoutTake, p) })
	assert.Equal(t, strings.Join(extra, " "), "~views ~likes:* ~log ~fans ~board +ltrim +sscan +wait +zscan")

	deniedReport := diagnose(t, cli.ExitFailed, args...)
	assertFinding(t, deniedReport, "rights", doctor.Serious, "+ltrim +sscan +zscan\n")
	assertFinding(t, deniedReport, "take", doctor.Serious, "ACL SETUSER locks +wait")

	clitest.CreateUser(t, env.Server, printed...)
	assertWorkerFlushes(env, args...)
	clitest.Run(t, append([]string{"flush", "drain", "--timeout=1m"}, args...)...).
		Assert(t, cli.ExitOK, "is drained", "")
	assertFinding(t, diagnose(t, cli.ExitOK, args...), "database", doctor.OK, "")

	env.SimulateRestore()
	env.Server.Do(t, "CONFIG", "SET", "appendonly", "no")
	env.Server.Do(t, "CONFIG", "SET", "maxmemory", "100mb")
	env.Server.Do(t, "CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
	report := diagnose(t, cli.ExitFailed, args...)
	assertFinding(t, report, "database", doctor.Serious, "flush resume --accept-restored -f ")
	assertFinding(t, report, "take", doctor.Serious, "even with --allow-eviction")
	assertFinding(t, report, "take", doctor.Warning, "the last snapshot restores")

	env.Exec("DROP TABLE lockkeeper_parked")
	assertFinding(t, diagnose(t, cli.ExitFailed, args...), "tables", doctor.Serious, "check the table lockkeeper_parked")
}

func TestTakeCheckPassesOnlyIfWorkerWaitsForReplica(t *testing.T) {
	t.Parallel()
	serverArgs := redistest.Args("--appendonly", "yes", "--appendfsync", "always", "--repl-diskless-sync-delay", "0")
	env := clitest.NewFlushEnv(t, "", serverArgs).UseTakeMappings("")
	replica := startReplica(t, env.Server)

	diagnoseVia := func(service redistest.Service) *doctor.Report {
		env.Server.Do(t, "SCRIPT", "FLUSH") // the service can only rewrite scripts that aren't cached
		return diagnose(t, cli.ExitOK, "-f", env.File, "--redis", "redis://"+service.Start(t, env.Server))
	}

	redistest.WaitFor(t, "the take check passes", func() bool { // a new or overloaded replica acknowledges late
		return slices.ContainsFunc(diagnoseVia(redistest.WithoutInfoInScripts()).Findings, func(f doctor.Finding) bool {
			return f.Check == "take" && f.Level == doctor.OK
		})
	})

	refusesWait := redistest.Service{Command: func(words []string) []string {
		if strings.EqualFold(words[0], "WAIT") {
			return []string{"EVAL", "return {err = 'ERR command is not allowed'}", "0"}
		}
		return words
	}}
	assertFinding(t, diagnoseVia(refusesWait), "take", doctor.Warning, "the server refuses WAIT")
	assertFinding(t, diagnoseVia(redistest.WithPolicy("eviction")), "take", doctor.Warning, "an unrecognized eviction policy")

	lagging := redistest.Service{Text: strings.NewReplacer(",lag=0", ",lag=7", ",lag=1", ",lag=7").Replace}
	assertFinding(t, diagnoseVia(lagging), "take", doctor.Warning, "only 0 of the 1")

	replica.Pause()
	assertFinding(t, diagnoseVia(redistest.WithoutInfoInScripts()), "take", doctor.Warning, "WAIT reports fewer")
}

// Fixed key names and take need no scan, and the printed permissions cover staged batches under a prefix with braces.
func TestPrintedPermissionsAllowTakeOnCluster(t *testing.T) {
	testcost.Bulk(t)
	testcost.Long(t, "a cluster")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "", redistest.Args("--cluster-enabled", "yes")).UseTakeMappings(pagedMappings)
	const hashSlots = 16384
	slots := []string{"CLUSTER", "ADDSLOTS"}
	for slot := range hashSlots {
		slots = append(slots, fmt.Sprint(slot))
	}
	env.Server.Do(t, slots...)
	redistest.WaitFor(t, "the cluster is up", func() bool {
		return strings.Contains(env.Server.Do(t, "CLUSTER", "INFO").(string), "cluster_state:ok")
	})

	clitest.CreateUser(t, env.Server, append(clitest.MinimalPermissions(t), "+cluster|slots")...)
	url := strings.Replace(clitest.ClusterURL(env.Server), "://", "://locks:pw@", 1)
	args := []string{"--redis", url, "--prefix={app}:", "-f", env.File}
	clitest.CreateUser(t, env.Server, printedPermissions(t, args...)...)

	assertWorkerFlushes(env, args...)
}
