package flushcmd

import (
	"fmt"
	"net/url"
	"os"
	"path/filepath"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// flushDraft runs init, migrate, run and drain, as a new user would who wants no row deleted.
func flushDraft(t *testing.T, env []string, args ...string) {
	t.Helper()
	result := clitest.RunWithEnv(t, env, append([]string{"flush", "init"}, args...)...)
	t.Log(result.Stdout, result.Stderr)

	flushFile(t, env, strings.Replace(result.Stdout, "missing: FILL_IN", "missing: keep", 1))
}

var intervalLine = regexp.MustCompile(`(?m)^interval: .*\n`)

// flushFile runs migrate, run and drain with the given config text, and returns the worker's log.
func flushFile(t *testing.T, env []string, text string) (log string) {
	t.Helper()
	file := clitest.WriteFile(t, "job.yaml", intervalLine.ReplaceAllString(text, "")+"interval: 10ms\n")
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "is ready", "")

	worker := clitest.Start(t, env, "flush", "run", "-f", file)
	worker.WaitForLog("term began")
	clitest.RunWithEnv(t, env, "flush", "drain", "-f", file, "--timeout", "1m").Assert(t, cli.ExitOK, "is drained", "")
	worker.Stop()
	return worker.Stderr()
}

func TestInitCreatesTables(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const hostile = "a\"b\n    take: true # ${HOME} \u2028\t{x}"
	for _, tt := range []struct {
		keys        string
		command     []string
		query, want string
	}{
		{keys: "h:*", command: []string{"HSET", "h:7", hostile, "x", "null", "1"},
			query: `SELECT id || a_b_take_true_home_x || "null" FROM h`, want: "7x1"},
		{keys: "j:{*}", command: []string{"SET", "j:{a}", `{"userName":"Ann","id":3,"tags":[1]}`},
			query: "SELECT id_2 || id || user_name || tags FROM j", want: "a3Ann[1]"},
		{keys: "big:*", command: []string{"SETRANGE", "big:7", "1000000", "x"},
			query: "SELECT length(value) FROM big", want: "1000001"},
		{keys: "likes", command: []string{"HSET", "likes", "7::42", "1"},
			query: "SELECT name || value FROM likes", want: "7::421"},
		{keys: "users", command: []string{"HSET", "users", "7", `{"name":"Ann"}`},
			query: "SELECT name_2 || name FROM users", want: "7Ann"},
		{keys: "tags:*", command: []string{"SADD", "tags:7", "a"},
			query: "SELECT id || name FROM tags", want: "7a"},
		{keys: "online", command: []string{"SADD", "online", "7"}, query: "SELECT name FROM online", want: "7"},
		{keys: "board", command: []string{"ZADD", "board", "1.5", "ann"},
			query: "SELECT name || score FROM board", want: "ann1.5"},
		{keys: "board:*", command: []string{"ZADD", "board:2026-01-02", "1.5", "ann"},
			query: "SELECT day || name || score FROM board", want: "2026-01-02ann1.5"},
		{keys: "log", command: []string{"RPUSH", "log", "a", "b"},
			query: "SELECT position || value FROM log ORDER BY 1", want: "0a,1b"},
		{keys: "log:*", command: []string{"RPUSH", "log:7", "a"},
			query: "SELECT id || position || value FROM log", want: "70a"},
		{keys: "events", command: []string{"XADD", "events", "1-1", "path", "/", "id", "3"},
			query: "SELECT entry_id || path FROM events", want: "1-1/"},
		{keys: "events:*", command: []string{"XADD", "events:7", "1-1", "path", "/"},
			query: "SELECT id || entry_id || path FROM events", want: "71-1/"},
	} {
		t.Run(tt.keys, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			path := storetest.NewFile(t)
			env := []string{"LOCKKEEPER_REDIS=" + server.URL(), cli.EnvDatabase + "=sqlite:" + path}
			server.Do(t, tt.command...)

			flushDraft(t, env, "--keys", tt.keys)

			assert.Equal(t, queryColumn(t, clitest.OpenDatabase(t, path), tt.query), tt.want, tt.query)
		})
	}
}

func TestInitWritesNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	dir := t.TempDir()
	server.Do(t, "SET", "article:7:views", "3")
	server.Do(t, "ACL", "SETUSER", "default", "-@write")
	run := func(more ...string) clitest.Result {
		args := []string{"flush", "init", "--redis", server.URL(), "--keys", "article:*:views"}
		return clitest.Run(t, append(args, more...)...)
	}

	run().Assert(t, cli.ExitOK, "table: article_views", "")
	run("--keys", "").
		Assert(t, cli.ExitOK, "lockkeeper flush init --redis "+server.URL()+" --keys 'article:*:views' --table FILL_IN", "")
	run().Assert(t, cli.ExitOK, "lockkeeper flush run -f FILE --redis "+server.URL(), "")
	run("--as", "counters").Assert(t, cli.ExitUsage, "", "increments, totals, queue or copy")
	run("--table", "articles").Assert(t, cli.ExitUsage, "", "pass --database")
	run("--keys", "article:*").Assert(t, cli.ExitUsage, "", `for keys such as "article:7:views", use one * per segment`)
	run("--job", "a b").Assert(t, cli.ExitUsage, "", "--job: ")
	run("--database", "sqlite:"+filepath.Join(dir, "missing.db")).Assert(t, cli.ExitOK, "create: true", "")

	path := filepath.Join(dir, "app.db")
	db := clitest.OpenDatabase(t, path)
	storetest.Exec(t, db, "CREATE TABLE articles (id integer PRIMARY KEY, views integer); PRAGMA journal_mode = DELETE")
	_ = db.Close() // removes the connection's temporary files
	before := clitest.ReadFile(t, path)

	run("--database", "sqlite:"+path, "--table", "articles").Assert(t, cli.ExitOK, "write: upsert", "")
	run("--database", "sqlite:"+path, "--keys", "").Assert(t, cli.ExitOK, "--table articles", "")

	files, _ := os.ReadDir(dir)
	assert.Len(t, files, 1, "init must not create files")
	assert.True(t, clitest.ReadFile(t, path) == before, "init must not change the database")
}

func TestInitCorrectsRelativeSQLiteURL(t *testing.T) {
	server := redistest.Start(t)
	server.Do(t, "SET", "views:7", "3")
	t.Chdir(filepath.Dir(clitest.WriteFile(t, "existing.db", "")))

	for name, code := range map[string]int{"existing.db": cli.ExitUsage, "new.sqlite3": cli.ExitOK} {
		clitest.Run(t, "flush", "init", "--redis", server.URL(), "--database", "sqlite:///./"+name).
			Assert(t, code, "", "for a relative path, use sqlite:./"+name)
	}
}

func TestInitLeavesOutThePassword(t *testing.T) {
	for _, plain := range []string{"postgres://u@h:1/d?pooler=true&sslmode=require", "mysql://u@h:1/d?tls=true"} {
		u, _ := url.Parse(plain)
		u.User = url.UserPassword("u", "secret")
		target, err := sqlopen.Parse(u.String())
		require.NoError(t, err)

		head := draftHeader("j", target)

		assert.NotContains(t, head, "secret")
		assert.Contains(t, head, plain)
		assert.Contains(t, head, cli.EnvDatabasePassword)
	}
}

func TestInitSamplesEveryClusterNode(t *testing.T) {
	testcost.Long(t, "init on a cluster")
	t.Parallel()
	nodes := redistest.StartCluster(t, 3, 0)
	for _, node := range nodes {
		rdb := clitest.Redis(t, node)
		for id := range 150 {
			_ = rdb.HSet(t.Context(), fmt.Sprint("player:", id), "points", id).Err() // only the slot's owner accepts it
		}
	}

	clitest.Run(t, "flush", "init", "--redis", clitest.ClusterURL(nodes...), "--keys", "player:*").
		Assert(t, cli.ExitOK, "(100 sampled)", "")
	clitest.Run(t, "flush", "init", "--redis", clitest.ClusterURL(nodes...)).
		Assert(t, cli.ExitOK, "player:*  hash  150", "")
}

func TestInitKeepsTokensOutOfTheFile(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	server.Do(t, "HSET", "session:0123456789abcdef", "user_id", "4")

	clitest.Run(t, "flush", "init", "--redis", server.URL(), "--keys", "session:{token}").
		Assert(t, cli.ExitOK, `such as "session:*"`, "")
}

func TestInitWrapsOnlyComments(t *testing.T) {
	t.Parallel()
	const (
		quoted  = `  - keys: "a \"  # that is part of the pattern:{id}"`
		command = "#   lockkeeper flush plan -f FILE --redis redis://db"
	)
	for _, tt := range []struct{ name, line, want string }{
		{name: "quoted number sign", line: quoted, want: quoted},
		{name: "command", line: command, want: command},
		{name: "short setting", line: "take: true  # removes flushed values from Redis",
			want: "take: true  # removes flushed values\n            # from Redis"},
		{name: "long setting", line: "views: {type: int64, merge: max}  # only increases",
			want: "views: {type: int64, merge: max}\n        # only increases"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, wrapComments(cli.Layout{Width: 40}, tt.line), tt.want)
			assert.Equal(t, wrapComments(cli.Layout{}, tt.line), tt.line)
		})
	}
}
