package flushcmd

import (
	"net/http"
	"path/filepath"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// writeViewsJob writes the config file of a second job, which consumes counters. settings holds extra YAML lines.
func writeViewsJob(t *testing.T, settings string) (path string) {
	t.Helper()
	return clitest.WriteFile(t, "views.yaml", "job: views\ninterval: 10ms\n"+settings+`
mappings:
  - {keys: "views:{id}", source: string, take: true, table: views, create: true, key: {id: int64},
     columns: {n: {type: int64, merge: add}}}
`)
}

func TestRunFlushesSeveralJobs(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	views := writeViewsJob(t, "database: sqlite:"+env.Database)
	env.App.SetPoints(1, 5)
	env.Server.Do(t, "INCRBY", "views:7", "3")

	worker := startWorker(env, append([]string{views, "--migrate"}, clitest.WithMetrics...)...)
	redistest.WaitFor(t, "both jobs are ready", func() bool {
		code, _ := worker.Get("/readyz")
		return code == http.StatusOK
	})
	awaitQuery(env, "SELECT score FROM player", "5")
	awaitQuery(env, "SELECT n FROM views", "3")
	_, metrics := worker.Get("/metrics")
	worker.SignalAndWait(syscall.SIGTERM)

	assert.Contains(t, metrics, `lockkeeper_leader{name="flush:{players}"} 1`)
	assert.Contains(t, metrics, `lockkeeper_leader{name="flush:{views}"} 1`)
	assert.Equal(t, worker.WaitForExit(), cli.ExitOK)
	assertReply(env, int64(0), "EXISTS", lockKey, "lockkeeper:flush:{views}")
}

func TestErrorOfOneJobStopsTheOthers(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	withoutDatabase := writeViewsJob(t, "")

	worker := clitest.Start(t, nil, env.Args("run", withoutDatabase)...)

	assert.Equal(t, worker.WaitForExit(), cli.ExitUsage)
	assert.Contains(t, worker.Stderr(), "lockkeeper: job views: ")
}

func TestRunIsReadyOnlyIfEveryJobIs(t *testing.T) {
	testcost.Long(t, "the waits for readiness")
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	withoutTables := writeViewsJob(t, "database: sqlite:"+env.Database)

	worker := startActiveWorker(env, append([]string{withoutTables}, clitest.WithMetrics...)...)
	worker.WaitForLog("not ready to become active")
	worker.Get("/check/") // this process can reach Redis

	code, body := worker.Get("/readyz")
	assert.Equal(t, code, http.StatusServiceUnavailable, body)
}

func TestRunRejectsFilesThatCantShareAProcess(t *testing.T) {
	t.Parallel()
	evicting := redistest.Args("--maxmemory-policy", "allkeys-lru", "--maxmemory", "100mb")
	env := clitest.NewFlushEnv(t, "", evicting)
	views := writeViewsJob(t, "database: sqlite:"+env.Database)
	elsewhere := writeViewsJob(t, "database: sqlite:"+filepath.Join(t.TempDir(), "other.db"))

	for name, tt := range map[string]struct {
		more []string // the arguments after -f players.yaml
		code int
		want string
	}{
		"the same job twice":        {more: []string{env.File}, code: cli.ExitUsage, want: "both define the job players"},
		"different databases":       {more: []string{elsewhere}, code: cli.ExitUsage, want: "name different databases"},
		"a file before the last -f": {more: []string{views, "-f", env.File}, code: cli.ExitUsage, want: "comes before the last -f"},
		"eviction with take in the second job": {
			more: []string{views, "--allow-eviction"}, code: cli.ExitUnavailable, want: "may evict consumed entries",
		},
		"a second -f replaces the first": {
			more: []string{"-f", views, elsewhere}, code: cli.ExitUsage, want: "both define the job views",
		},
	} {
		t.Run(name, func(t *testing.T) {
			result := env.Flush("run", tt.more...)

			assert.Equal(t, result.Code, tt.code)
			assert.Contains(t, result.Stderr, tt.want)
		})
	}
}
