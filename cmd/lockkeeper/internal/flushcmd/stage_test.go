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
func runs(s *clitest.FlushEnv, more ...string) *clitest.Process {
	s.T.Helper()
	p := clitest.Start(s.T, nil, s.Args("run", more...)...)
	p.WaitForLog("started; stands by")
	return p
}

// works starts a process, which is the only one, and waits until it is active.
func works(s *clitest.FlushEnv, more ...string) *clitest.Process {
	s.T.Helper()
	p := runs(s, more...)
	p.WaitForLog("term began")
	return p
}

// statusOf returns the status.
func statusOf(s *clitest.FlushEnv) *jobStatus {
	s.T.Helper()
	r := s.Flush("status", "--json")
	r.Assert(s.T, cli.ExitOK, "", "")
	status := &jobStatus{}
	require.NoError(s.T, json.Unmarshal([]byte(r.Stdout), status))
	return status
}

// until waits for a status.
func until(s *clitest.FlushEnv, what string, cond func(*jobStatus) bool) {
	s.T.Helper()
	redistest.WaitFor(s.T, what, func() bool { return cond(statusOf(s)) })
}

func awaitFirstPass(s *clitest.FlushEnv) {
	s.T.Helper()
	until(s, "the first pass is over", func(j *jobStatus) bool { w := j.Worker(); return w != nil && !w.LastPass.IsZero() })
}

// do runs a command that marks what it changes.
func do(s *clitest.FlushEnv, key, command string, args ...string) {
	s.T.Helper()
	_, err := s.App.Do(clitest.Context(s.T), key, command, args...)
	require.NoError(s.T, err)
}

// fill makes players from 1 to n on Redis, without marks.
func fill(s *clitest.FlushEnv, n int) {
	s.T.Helper()
	const script = `for i = 1, tonumber(ARGV[1]) do redis.call('HSET', 'player:' .. i, 'name', 'n' .. i, 'points', 1) end`
	if err := s.Redis.Eval(clitest.Context(s.T), script, nil, n).Err(); err != nil && err != redis.Nil {
		s.T.Fatal(err)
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
func contents(s *clitest.FlushEnv) map[string]string {
	s.T.Helper()
	all := make(map[string]string)
	for _, key := range s.Redis.Keys(clitest.Context(s.T), "*").Val() {
		all[key] = s.Redis.Dump(clitest.Context(s.T), key).Val()
	}
	return all
}
