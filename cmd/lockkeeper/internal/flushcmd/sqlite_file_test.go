package flushcmd

import (
	"io/fs"
	"net/http"
	"os"
	"path/filepath"
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// While the SQLite file is missing, the worker waits instead of creating a new one. It then continues with whichever
// file appears at that path, without carrying over anything from the old one.
func TestWorkerReopensMovedSQLiteFile(t *testing.T) {
	t.Parallel()
	const missing = "the file was moved or deleted while it was open: put it back"
	const replaced = "the file was replaced while it was open"
	for name, tt := range map[string]struct{ wantLog, restoreFrom string }{
		"a copy comes back":        {wantLog: missing, restoreFrom: ".copy"},
		"the same file comes back": {wantLog: missing, restoreFrom: ".old"},
		"a copy replaces it":       {wantLog: replaced, restoreFrom: ".copy"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").Migrate()
			worker := startActiveWorker(env)
			env.App.SetPoints(1, 1)
			awaitPlayerIDs(env, "1")
			env.Exec("VACUUM INTO '" + env.Database + ".copy'")
			env.App.SetPoints(2, 2)
			awaitPlayerIDs(env, "1,2")
			closeDatabase(env)

			if tt.wantLog == missing {
				move(t, env.Database, env.Database+".old")
				env.App.SetPoints(3, 3)
				worker.WaitForLog(missing)
				_, err := os.Stat(env.Database)
				assert.ErrorIs(t, err, fs.ErrNotExist, "the worker must not create a new file")
			}

			move(t, env.Database+tt.restoreFrom, env.Database)
			env.App.SetPoints(3, 3)
			worker.WaitForLog(tt.wantLog)
			env.App.DB = clitest.OpenDatabase(t, env.Database)
			awaitPlayerIDs(env, "1,2,3") // the copy lacks a commit, so all keys are flushed again

			assertQuery(env, "PRAGMA integrity_check", "ok")
			assert.NotContains(t, worker.Stderr(), "mapping paused")
		})
	}
}

func TestWorkerOpensSQLiteFileThatAppearsLater(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	closeDatabase(env)
	move(t, env.Database, env.Database+".old")
	env.App.SetPoints(1, 1)

	worker := startWorker(env)
	worker.WaitForLog("the table lockkeeper_fence is missing")

	move(t, env.Database+".old", env.Database)
	worker.WaitForLog("term began")
	env.App.DB = clitest.OpenDatabase(t, env.Database)
	awaitPlayerIDs(env, "1")
}

const (
	ownTable         = "  - {keys: 'a:{id}', table: a, create: true, key: {id: int64}, columns: {n: int64}}\n"
	applicationTable = "  - {keys: 'b:{id}', table: b, key: {id: int64}, columns: {n: int64}}\n"
	createTableB     = "CREATE TABLE b (id integer PRIMARY KEY, n integer)"
)

func customSQL(statement string) string {
	return "  - {name: c, keys: c, source: list, take: true, values: {n: {type: int64, field: value}}, sql: '" + statement + "'}\n"
}

func TestOnlyAJobThatCreatesAllItsTablesOwnsANewFile(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		mappings string
		isOwn    bool
	}{
		"own table":                     {mappings: ownTable, isOwn: true},
		"SQL on its own table":          {mappings: ownTable + customSQL("DELETE FROM a WHERE n = :n"), isOwn: true},
		"application's table":           {mappings: applicationTable},
		"both tables":                   {mappings: ownTable + applicationTable},
		"SQL on an application's table": {mappings: ownTable + customSQL("DELETE FROM a WHERE id IN (SELECT id FROM b WHERE n = :n)")},
		"only SQL":                      {mappings: customSQL("DELETE FROM b WHERE n = :n")},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "")
			writeConfig(env, "mappings:\n"+tt.mappings)

			result := env.Flush("migrate")

			wantMode := "delete"
			if tt.isOwn {
				wantMode = "wal"
			}
			assert.Equal(t, queryColumn(t, clitest.OpenDatabase(t, env.Database), "PRAGMA journal_mode"), wantMode)
			assert.Equal(t, strings.Contains(result.Stderr, "created a new SQLite file"), !tt.isOwn, result.Stderr)
		})
	}
}

func TestWorkerWaitsForTheApplicationsFile(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, "mappings:\n"+ownTable+applicationTable)

	worker := clitest.Start(t, nil, env.Args("run", append([]string{"--migrate"}, clitest.WithMetrics...)...)...)

	worker.WaitForLog("no such file: " + env.Database)
	code, _ := worker.Get("/readyz")
	assert.Equal(t, code, http.StatusServiceUnavailable)

	storetest.Exec(t, clitest.OpenDatabase(t, env.Database), createTableB)
	worker.WaitForLog("term began")
}

func TestJobIsNotBoundToAFileWithoutTheApplicationsTables(t *testing.T) {
	t.Parallel()
	for name, mappings := range map[string]string{"no table of its own": applicationTable, "own table": ownTable + applicationTable} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "")
			writeConfig(env, "mappings:\n"+mappings)
			env.Flush("migrate").Assert(t, cli.ExitFailed, "", "created a new SQLite file")
			stray := env.Database + " has no table of your application"

			env.Flush("load").Assert(t, cli.ExitUnavailable, "", stray)
			worker := startWorker(env)
			worker.WaitForLog(stray)
			assertReply(env, int64(0), "HEXISTS", "lockkeeper:flush:{players}:control", "database")

			app := clitest.OpenDatabase(t, env.Database)
			storetest.Exec(t, app, createTableB)
			worker.WaitForLog("term began")
			worker.Stop()

			storetest.Exec(t, app, "DROP TABLE b")
			startActiveWorker(env) // the job has run here
		})
	}
}

func TestCommandsThatOnlyLookLeaveTheFileAndItsDirectoryAlone(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, "mappings:\n"+applicationTable)
	require.NoError(t, os.WriteFile(env.Database, nil, 0o600))
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	env.Exec(createTableB + "; INSERT INTO b VALUES (1, 1);" + env.Flush("migrate", "--print").Stdout)
	closeDatabase(env)
	writeMarked(env, "b:1", "HSET", "n", "1")
	before := clitest.ReadFile(t, env.Database)
	dir, past := filepath.Dir(env.Database), time.Date(2020, 1, 1, 0, 0, 0, 0, time.UTC)
	require.NoError(t, os.Chtimes(dir, past, past))

	for _, command := range []string{"plan", "check --tables", "verify", "load --dry-run"} {
		t.Run(command, func(t *testing.T) {
			env.Flush(command).Assert(t, cli.ExitOK, "", "")

			assert.True(t, clitest.ReadFile(t, env.Database) == before, "the file must be unchanged")
			info, err := os.Stat(dir)
			require.NoError(t, err)
			assert.Equal(t, info.ModTime().UTC(), past, "the directory's modification time")
		})
	}
}

func TestUnwritableSQLiteFileIsRejected(t *testing.T) {
	t.Parallel()
	for mode, planCode := range map[string]int{"DELETE": cli.ExitUnavailable, "WAL": cli.ExitOK} {
		t.Run(mode, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "").Migrate()
			env.Exec("PRAGMA journal_mode = " + mode)
			closeDatabase(env)
			require.NoError(t, os.Chmod(env.Database, 0o400))
			runAsOwner := func(command string) clitest.Result {
				cmd := clitest.Command(t, nil, env.Args(command)...)
				if os.Geteuid() == 0 { // root ignores file modes, unless it loses its capabilities
					cmd.Path = clitest.RequireProgram(t, "setpriv")
					cmd.Args = append([]string{"setpriv", "--bounding-set=-dac_override"}, cmd.Args...)
				}
				return clitest.RunCommand(t, cmd)
			}

			for _, command := range []string{"run", "migrate", "check --tables", "load"} {
				runAsOwner(command).Assert(t, cli.ExitUnavailable, "", "this user can't write the file")
			}
			runAsOwner("plan").Assert(t, planCode, "", "")
		})
	}
}

// closeDatabase closes the test's own connections, which would keep the old file open.
func closeDatabase(env *clitest.FlushEnv) {
	env.T.Helper()
	require.NoError(env.T, env.App.DB.Close())
}

func move(t *testing.T, from, to string) {
	t.Helper()
	require.NoError(t, os.Rename(from, to))
}

func awaitPlayerIDs(env *clitest.FlushEnv, ids string) {
	env.T.Helper()
	awaitQuery(env, "SELECT id FROM player ORDER BY id", ids)
}
