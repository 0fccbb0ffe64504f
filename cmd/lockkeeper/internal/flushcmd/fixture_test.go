package flushcmd

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// writeConfig replaces the config file with one that has the job's name and database, followed by rest.
func writeConfig(env *clitest.FlushEnv, rest string) {
	env.File = clitest.WriteFile(env.T, "players.yaml", "job: players\ndatabase: sqlite:"+env.Database+"\n"+rest)
}

// editConfig switches to a copy of the config file in which the first occurrence of old is replaced.
func editConfig(env *clitest.FlushEnv, old, replacement string) {
	text := strings.Replace(clitest.ReadFile(env.T, env.File), old, replacement, 1)
	env.File = clitest.WriteFile(env.T, "players.yaml", text)
}

// commandLine returns a flush subcommand as a message suggests it, including the final newline.
func commandLine(env *clitest.FlushEnv, command string) string {
	return "lockkeeper flush " + command + " -f " + env.File + " --redis " + env.Server.URL() + "\n"
}

// pidSuffix returns the end of a worker's label.
func pidSuffix(worker *clitest.Process) string { return fmt.Sprint("/", worker.Cmd.Process.Pid) }

// startWorker starts a worker, which may remain on standby.
func startWorker(env *clitest.FlushEnv, more ...string) *clitest.Process {
	env.T.Helper()
	worker := clitest.Start(env.T, nil, env.Args("run", more...)...)
	worker.WaitForLog("started; stands by")
	return worker
}

// startActiveWorker starts a worker and waits until it is active.
func startActiveWorker(env *clitest.FlushEnv, more ...string) *clitest.Process {
	env.T.Helper()
	worker := startWorker(env, more...)
	worker.WaitForLog("term began")
	return worker
}

// startRegisteredWorker starts a worker and waits until the status lists one. It may not be active yet.
func startRegisteredWorker(env *clitest.FlushEnv, more ...string) *clitest.Process {
	env.T.Helper()
	worker := startWorker(env, more...)
	awaitStatus(env, "the worker is listed", func(s *jobStatus) bool { return len(s.Processes) > 0 })
	return worker
}

func readStatus(env *clitest.FlushEnv) *jobStatus {
	env.T.Helper()
	result := env.Flush("status", "--json")
	result.Assert(env.T, cli.ExitOK, "", "")
	status := &jobStatus{}
	require.NoError(env.T, json.Unmarshal([]byte(result.Stdout), status))
	return status
}

// awaitStatus polls the job's status until cond is true.
func awaitStatus(env *clitest.FlushEnv, what string, cond func(*jobStatus) bool) {
	env.T.Helper()
	redistest.WaitFor(env.T, what, func() bool { return cond(readStatus(env)) })
}

func awaitFirstPass(env *clitest.FlushEnv) {
	env.T.Helper()
	awaitStatus(env, "the first pass is over", func(s *jobStatus) bool {
		return s.Worker() != nil && !s.Worker().LastPass.IsZero()
	})
}

func awaitFirstScan(env *clitest.FlushEnv) {
	env.T.Helper()
	awaitStatus(env, "the first scan is over", func(s *jobStatus) bool {
		return s.Worker() != nil && len(s.Worker().Scans) > 0
	})
}

// awaitWaiters waits until the wait queue of the job's lock has n workers.
func awaitWaiters(env *clitest.FlushEnv, n int64) {
	env.T.Helper()
	redistest.WaitFor(env.T, fmt.Sprint("the wait queue has length ", n), func() bool {
		return env.Server.Do(env.T, "ZCARD", lockKey+":lk-line") == n
	})
}

// writeMarked runs a Redis command and marks its key as dirty.
func writeMarked(env *clitest.FlushEnv, key, command string, args ...string) {
	env.T.Helper()
	_, err := env.App.Do(clitest.Context(env.T), key, command, args...)
	require.NoError(env.T, err)
}

// seedPlayers creates players 1 to n in Redis, without marking them as dirty.
func seedPlayers(env *clitest.FlushEnv, n int) {
	env.T.Helper()
	const script = `for i = 1, tonumber(ARGV[1]) do redis.call('HSET', 'player:' .. i, 'name', 'n' .. i, 'points', ` +
		`1) end`
	if err := env.Redis.Eval(clitest.Context(env.T), script, nil, n).Err(); err != redis.Nil {
		require.NoError(env.T, err)
	}
}

// queryCells returns the result of a query, row by row.
func queryCells(t *testing.T, db *sql.DB, query string) (table [][]sql.NullString) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), query)
	require.NoError(t, err, query)
	defer func() { _ = rows.Close() }()

	columns, _ := rows.Columns()
	for rows.Next() {
		cells := make([]sql.NullString, len(columns))
		targets := make([]any, len(columns))
		for i := range cells {
			targets[i] = &cells[i]
		}
		require.NoError(t, rows.Scan(targets...))
		table = append(table, cells)
	}
	require.NoError(t, rows.Err())
	return table
}

// queryColumn returns the result of a single-column query, separated by commas.
func queryColumn(t *testing.T, db *sql.DB, query string) string {
	t.Helper()
	var values []string
	for _, row := range queryCells(t, db, query) {
		if !row[0].Valid {
			row[0].String = "<nil>"
		}
		values = append(values, row[0].String)
	}
	return strings.Join(values, ",")
}

func assertQuery(env *clitest.FlushEnv, query, want string) {
	env.T.Helper()
	assert.Equal(env.T, queryColumn(env.T, env.App.DB, query), want, query)
}

func awaitQuery(env *clitest.FlushEnv, query, want string) {
	env.T.Helper()
	redistest.WaitFor(env.T, query+" returns "+want, func() bool {
		return queryColumn(env.T, env.App.DB, query) == want
	})
}

func assertReply(env *clitest.FlushEnv, want any, command ...string) {
	env.T.Helper()
	assert.Equal(env.T, env.Server.Do(env.T, command...), want, command)
}

func assertPrefix(t *testing.T, got, prefix string, notes ...any) {
	t.Helper()
	if !strings.HasPrefix(got, prefix) {
		t.Errorf("got %q, want it to start with %q\n%s", got, prefix, fmt.Sprintln(notes...))
	}
}

func assertMatches(t *testing.T, got, pattern string) {
	t.Helper()
	if !regexp.MustCompile(pattern).MatchString(got) {
		t.Errorf("got:\n%s\nwant a match for %s", got, pattern)
	}
}

// dumpRedis returns the serialized value of every key, without TTLs.
func dumpRedis(env *clitest.FlushEnv) map[string]string {
	env.T.Helper()
	all := make(map[string]string)
	for _, key := range env.Redis.Keys(clitest.Context(env.T), "*").Val() {
		all[key] = env.Redis.Dump(clitest.Context(env.T), key).Val()
	}
	return all
}
