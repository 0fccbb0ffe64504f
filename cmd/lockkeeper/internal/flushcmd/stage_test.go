package flushcmd

import (
	"database/sql"
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// runs starts a process that flushes. It may stand by.
func runs(env *clitest.FlushEnv, more ...string) *clitest.Process {
	env.T.Helper()
	process := clitest.Start(env.T, nil, env.Args("run", more...)...)
	process.WaitForLog("started; stands by")
	return process
}

// works starts a process, which is the only one, and waits until it is active.
func works(env *clitest.FlushEnv, more ...string) *clitest.Process {
	env.T.Helper()
	process := runs(env, more...)
	process.WaitForLog("term began")
	return process
}

// statusOf returns the status.
func statusOf(env *clitest.FlushEnv) *jobStatus {
	env.T.Helper()
	r := env.Flush("status", "--json")
	r.Assert(env.T, cli.ExitOK, "", "")
	status := &jobStatus{}
	require.NoError(env.T, json.Unmarshal([]byte(r.Stdout), status))
	return status
}

// until waits for a status.
func until(env *clitest.FlushEnv, what string, cond func(*jobStatus) bool) {
	env.T.Helper()
	redistest.WaitFor(env.T, what, func() bool { return cond(statusOf(env)) })
}

func awaitFirstPass(env *clitest.FlushEnv) {
	env.T.Helper()
	until(env, "the first pass is over", func(j *jobStatus) bool { w := j.Worker(); return w != nil && !w.LastPass.IsZero() })
}

// do runs a command that marks what it changes.
func do(env *clitest.FlushEnv, key, command string, args ...string) {
	env.T.Helper()
	_, err := env.App.Do(clitest.Context(env.T), key, command, args...)
	require.NoError(env.T, err)
}

// fill makes players from 1 to n on Redis, without marks.
func fill(env *clitest.FlushEnv, n int) {
	env.T.Helper()
	const script = `for i = 1, tonumber(ARGV[1]) do redis.call('HSET', 'player:' .. i, 'name', 'n' .. i, 'points', 1) end`
	if err := env.Redis.Eval(clitest.Context(env.T), script, nil, n).Err(); err != nil && err != redis.Nil {
		env.T.Fatal(err)
	}
}

// rows returns what a query of one column gives, with commas.
func rows(t *testing.T, db *sql.DB, query string) string {
	t.Helper()
	found, err := db.Query(query)
	require.NoError(t, err)
	defer func() { _ = found.Close() }()
	var list []string
	for found.Next() {
		var v any
		require.NoError(t, found.Scan(&v))
		if b, ok := v.([]byte); ok {
			v = string(b)
		}
		list = append(list, fmt.Sprint(v))
	}
	require.NoError(t, found.Err())
	return strings.Join(list, ",")
}

// contents is all that is on Redis, the databases' clocks aside.
func contents(env *clitest.FlushEnv) map[string]string {
	env.T.Helper()
	all := make(map[string]string)
	for _, key := range env.Redis.Keys(clitest.Context(env.T), "*").Val() {
		all[key] = env.Redis.Dump(clitest.Context(env.T), key).Val()
	}
	return all
}
