package flushcmd

import (
	"database/sql"
	"os"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// findIn returns the first group of a pattern that must match.
func findIn(t *testing.T, text, pattern string) string {
	t.Helper()
	match := regexp.MustCompile(pattern).FindStringSubmatch(text)
	if match == nil {
		t.Fatalf("got:\n%s\nwant a match for %s", text, pattern)
	}
	return match[1]
}

func TestReadmeJobMovesFromWrongDirectoryToSQLiteToPostgreSQL(t *testing.T) {
	testcost.Long(t, "starts four workers in turn")
	t.Parallel()
	readme := clitest.ReadFile(t, "../../../../README.md")
	config := findIn(t, readme, "(?s)```yaml\n(job: counters\n.*?)```")
	createTable := findIn(t, readme, `sqlite3 news.db '(CREATE .*)'`)
	run := findIn(t, readme, `(?m)^(lockkeeper flush run .*)$`)
	drain := findIn(t, readme, `(?m)^(lockkeeper flush drain .*)$`) + " --timeout 1m"
	const selectViews = "SELECT views FROM articles"

	server := redistest.Start(t)
	wrong, right := t.TempDir(), t.TempDir()
	saveConfig := func(dir, text string) {
		require.NoError(t, os.WriteFile(filepath.Join(dir, "counters.yaml"), []byte(text), 0o600))
	}
	command := func(dir, line string) *exec.Cmd {
		cmd := clitest.Command(t, []string{"LOCKKEEPER_REDIS=" + server.URL()}, strings.Fields(line)[1:]...)
		cmd.Dir = dir
		return cmd
	}
	saveConfig(wrong, config)
	saveConfig(right, config)
	news, err := sql.Open("sqlite", filepath.Join(right, "news.db"))
	require.NoError(t, err)
	defer news.Close()
	storetest.Exec(t, news, createTable)
	server.Do(t, "INCRBY", "hits:7", "3")

	worker := clitest.StartCommand(t, command(wrong, run))
	worker.WaitForLog(filepath.Join(wrong, "news.db"))
	worker.Stop()
	strays, _ := filepath.Glob(filepath.Join(wrong, "news.db*"))
	assert.Len(t, strays, 0)

	worker = clitest.StartCommand(t, command(right, run))
	worker.WaitForLog("term began")
	clitest.RunCommand(t, command(right, drain)).Assert(t, cli.ExitOK, "is drained", "")
	worker.Stop()
	assert.Equal(t, strings.Count(worker.Stderr(), "a long query holds up the flush"), 1, worker.Stderr())

	postgres := storetest.NewDatabase(t, "PostgreSQL")
	own := postgres.Open(t)
	storetest.Exec(t, own, createTable)
	saveConfig(right, strings.Replace(config, "sqlite:news.db", postgres.URL, 1))
	server.Do(t, "INCRBY", "hits:7", "4")
	worker = clitest.StartCommand(t, command(right, run))
	worker.WaitForLog("news.db was just a trial")
	var status string
	redistest.WaitFor(t, "status shows the refusal", func() bool {
		status = clitest.RunCommand(t, command(right, "lockkeeper flush status -f counters.yaml")).Stdout
		return strings.Contains(status, "OTHER DATABASE")
	})

	forget := findIn(t, status, `news.db was just a trial, stop all workers, .*\n.*\n +(lockkeeper .*)\n`)
	worker.Stop()
	clitest.RunCommand(t, command(right, forget+" --yes")).Assert(t, cli.ExitOK, "deleted", "")
	clitest.StartCommand(t, command(right, run)).WaitForLog("term began")
	clitest.RunCommand(t, command(right, drain)).Assert(t, cli.ExitOK, "is drained", "")

	assert.Equal(t, queryColumn(t, news, selectViews), "3")
	assert.Equal(t, queryColumn(t, own, selectViews), "4")
	assert.Equal(t, server.Do(t, "EXISTS", "hits:7"), any(int64(0)))
	assert.Equal(t, queryColumn(t, news, "PRAGMA journal_mode"), "delete")
}

func TestCommandsSayThatAWorkerWillRefuseTheDatabase(t *testing.T) {
	testcost.Long(t, "the commands on a wrong database")
	t.Parallel()
	const createTables = "CREATE TABLE post (id integer PRIMARY KEY, views integer, likes integer); CREATE TABLE event (n integer)"
	for name, tt := range map[string]struct {
		isCopy, keepsRunning bool
		offersForget         bool
	}{
		"after a trial":           {offersForget: true},
		"beside an active worker": {keepsRunning: true},
		"copy":                    {isCopy: true},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
			worker := startActiveWorker(env)
			awaitFirstPass(env)
			if !tt.keepsRunning {
				worker.Stop()
			}
			other := filepath.Join(t.TempDir(), "other.db")
			if tt.isCopy {
				env.Exec("VACUUM INTO '" + other + "'")
			} else {
				storetest.Exec(t, clitest.OpenDatabase(t, other), createTables)
			}
			editConfig(env, env.Database, other)

			for _, command := range []string{"plan", "check --tables", "migrate", "plan"} {
				result := env.Flush(command)

				result.Assert(t, cli.ExitOK, ", but a worker will refuse this database\n", "bound to another database ("+env.Database+")")
				assert.Equal(t, strings.Count(result.Stderr+result.Stdout, "flush run --adopt-database"), 1, command, result.Stderr)
				if tt.offersForget {
					assertMatches(t, result.Stderr, `(?s)--adopt-database.*players.db was just a trial.*flush forget`)
				} else {
					assert.NotContains(t, result.Stderr, "forget", command)
				}
			}
			env.Flush("plan", "--json").Assert(t, cli.ExitOK, `"problem": "a worker will refuse sqlite:`, "")
		})
	}
}

func TestOpenHealthCheckHidesThePreviousDatabase(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	startActiveWorker(env).Stop()
	editConfig(env, env.Database, filepath.Join(t.TempDir(), "other.db"))

	worker := startWorker(env, append([]string{"--migrate"}, clitest.WithMetrics...)...)

	var body string
	redistest.WaitFor(t, "the check shows the refusal", func() bool {
		_, body = worker.Get("/check/flush/players")
		return strings.Contains(body, "OTHER DATABASE")
	})
	assert.NotContains(t, body, "players.db")
	assert.Contains(t, env.Flush("status").Stdout, "Only if "+env.Database+" was just a trial")
}
