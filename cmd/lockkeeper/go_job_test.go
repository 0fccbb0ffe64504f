package main

import (
	"context"
	"database/sql"
	"html"
	"log/slog"
	"net/http"
	"os/exec"
	"path/filepath"
	"regexp"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A goJob is a flush job that runs in a Go service, and so has no config file.
type goJob struct {
	t      *testing.T
	server *redistest.Server
	db     *sql.DB
	engine *flush.Engine
	stop   func() // stops the worker
	log    clitest.SyncBuffer
	flags  []string // those that select the job's Redis and prefix
}

// startGoJob starts a job with a counter for article 7 and a mirror of players, and waits until both have been written.
func startGoJob(t *testing.T, name, prefix string) *goJob {
	t.Helper()
	j := &goJob{t: t, server: redistest.Start(t)}
	locks, err := lockkeeper.New(goredisconn.New(clitest.Redis(t, j.server)), lockkeeper.Config{Prefix: prefix})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })
	j.flags = []string{"--redis", j.server.URL(), "--prefix", locks.Prefix()}

	const options = "?_txlock=immediate&_pragma=busy_timeout(60000)&_pragma=journal_mode(WAL)"
	j.db, err = sql.Open("sqlite", filepath.Join(t.TempDir(), "blog.db")+options)
	require.NoError(t, err)
	t.Cleanup(func() { _ = j.db.Close() })
	storetest.Exec(t, j.db, "CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)")

	id := []flush.Column{{Name: "id", Type: flush.Int64}}
	j.engine, err = flush.Open(t.Context(), locks, j.db, sqlfence.SQLite, flush.Config{
		Job: name, Interval: 10 * time.Millisecond, Logger: slog.New(slog.NewTextHandler(&j.log, nil)),
		Mappings: []flush.Mapping{{
			Name: "counter", Keys: "views:{id}", Source: flush.Strings, Take: true, Table: "articles", Write: flush.Update,
			Key: id, Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
		}, {
			Keys: "player:{id}", Follow: true, Table: "player", Create: true,
			Key: id, Columns: []flush.Column{{Name: "points", Type: flush.Int64}},
		}},
	})
	require.NoError(t, err)

	j.server.Do(t, "INCRBY", "views:7", "3")
	j.server.Do(t, "HSET", "player:1", "points", "50")
	var worker sync.WaitGroup
	ctx, cancel := context.WithCancel(t.Context())
	worker.Go(func() { _ = j.engine.Run(ctx, locks) })
	j.stop = func() {
		cancel()
		worker.Wait()
	}
	t.Cleanup(j.stop)
	j.awaitValue("SELECT views FROM articles", 1003)
	j.awaitValue("SELECT count(*) FROM player", 1)
	return j
}

func (j *goJob) awaitValue(query string, want int) {
	j.t.Helper()
	redistest.WaitFor(j.t, query, func() bool { return storetest.QueryValue[int](j.t, j.db, query) == want })
}

func (j *goJob) run(args ...string) clitest.Result {
	j.t.Helper()
	return clitest.Run(j.t, append(args, j.flags...)...)
}

// awaitOutput repeats a command until it prints text, and returns its output.
func (j *goJob) awaitOutput(text string, args ...string) (output string) {
	j.t.Helper()
	redistest.WaitFor(j.t, strings.Join(args, " ")+" prints "+text, func() bool {
		output = j.run(args...).Stdout
		return strings.Contains(output, text)
	})
	return output
}

// paste runs the first command in output that starts with "lockkeeper "+start in a shell. The shell's default Redis is
// unreachable unless env sets it.
func (j *goJob) paste(output, start string, env ...string) clitest.Result {
	j.t.Helper()
	assert.NotContains(j.t, output, "FILE")
	line := regexp.MustCompile(regexp.QuoteMeta("lockkeeper "+start) + `[^\n"<;]*`).FindString(output)
	require.NotEqual(j.t, line, "", "no command starts with "+start, output)

	program := clitest.Command(j.t, env)
	shell := exec.CommandContext(j.t.Context(), "sh", "-c", `program=$0; lockkeeper() { "$program" "$@"; }; `+line, program.Path)
	shell.Env = program.Env
	return clitest.RunCommand(j.t, shell)
}

func TestHaltedGoJobPrintsCommandsThatWork(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ job, prefix string }{
		"default prefix":         {job: "blog"},
		"client prefix":          {job: "blog", prefix: "my shop:"},
		"no prefix, awkward job": {job: "-blog", prefix: lockkeeper.NoPrefix},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := startGoJob(t, tt.job, tt.prefix)
			page := clitest.Serve(t, j.server.URL(), j.flags[2:]...)
			ownRedis := "LOCKKEEPER_REDIS=" + j.server.URL()

			j.server.Do(t, "FLUSHALL")
			redistest.WaitFor(t, "the halt is logged", func() bool { return strings.Contains(j.log.String(), "so the job is halted") })
			const load = "engine.Load(ctx, nil, flush.LoadOptions{Prefer: flush.PreferDatabase})"
			overview := j.awaitOutput(load, "status")

			// The log and the open health check don't reveal the Redis URL.
			check := page.WaitForResponse("/check/flush/"+tt.job, http.StatusServiceUnavailable, "REDIS EMPTIED")
			j.paste(check, "flush status", ownRedis).Assert(t, cli.ExitOK, load, "")
			j.paste(j.run("status", "--check").Stdout, "flush status").Assert(t, cli.ExitOK, load, "")
			status := j.paste(j.log.String(), "flush status", ownRedis)
			status.Assert(t, cli.ExitOK, load, "")

			j.paste(status.Stdout, "flush resume --accept-empty").Assert(t, cli.ExitOK, "resumed with the current contents", "")
			j.server.Do(t, "INCR", "views:7")
			j.awaitValue("SELECT views FROM articles", 1004)
			j.paste(overview, "flush resume --accept-empty").Assert(t, cli.ExitOK, "was not halted", "")
		})
	}
}

func TestDashboardNamesGoMethodThatEndsHalt(t *testing.T) {
	t.Parallel()
	j := startGoJob(t, "blog", "shop:")
	page := clitest.Serve(t, j.server.URL(), j.flags[2:]...)

	j.server.Do(t, "FLUSHALL")
	body := page.WaitForResponse("/flush/blog", http.StatusOK, "engine.Load(ctx, nil, flush.LoadOptions{Prefer: flush.PreferDatabase})")
	result, err := j.engine.Load(t.Context(), nil, flush.LoadOptions{Prefer: flush.PreferDatabase})

	require.NoError(t, err)
	assert.True(t, result.HoldEnded, result)
	assert.Equal(t, j.server.Do(t, "HGET", "player:1", "points"), "50")
	j.paste(html.UnescapeString(body), "flush resume --accept-empty").Assert(t, cli.ExitOK, "was not halted", "")
}

func TestGoJobResumesAfterRestore(t *testing.T) {
	t.Parallel()
	j := startGoJob(t, "blog", "shop:")
	j.server.Do(t, "INCR", "views:7")
	j.awaitValue("SELECT views FROM articles", 1004)
	redistest.WaitFor(t, "the halt is logged", func() bool {
		storetest.Exec(t, j.db, "DELETE FROM lockkeeper_taken") // as a restore would
		_ = j.engine.AwaitScans(t.Context())                    // makes the worker compare the two sides, and fails once it has halted
		return strings.Contains(j.log.String(), "take mappings are halted")
	})
	j.awaitOutput("RESTORED", "flush", "status", "blog")

	status := j.paste(j.log.String(), "flush status", "LOCKKEEPER_REDIS="+j.server.URL())
	status.Assert(t, cli.ExitOK, "set Config.AcceptRestored", "")
	refusal := j.run("flush", "resume", "blog")
	refusal.Assert(t, cli.ExitFailed, "", "has halted its take mappings")
	j.paste(refusal.Stderr, "flush resume --accept-restored").Assert(t, cli.ExitOK, "resumed consuming", "")

	j.server.Do(t, "INCRBY", "views:7", "10")
	j.awaitValue("SELECT views FROM articles", 1014)
}

func TestGoJobParkedEntriesAreManagedByName(t *testing.T) {
	t.Parallel()
	j := startGoJob(t, "blog", "shop:")
	j.server.Do(t, "MSET", "views:8", "5", "views:9", "6") // these articles have no rows
	j.awaitValue("SELECT count(*) FROM lockkeeper_parked", 2)

	status := j.awaitOutput("PARKED KEYS: 2 entries", "flush", "status", "blog")
	j.paste(status, "flush parked ls").Assert(t, cli.ExitOK, "views:9", "")
	j.run("flush", "parked", "ls", "blog", "--table", "articles").Assert(t, cli.ExitOK, "views:8", "")
	j.run("flush", "parked", "ls", "blog", "--table", "player").Assert(t, cli.ExitOK, "no parked keys", "")
	j.run("flush", "parked", "show", "blog", "views:8").Assert(t, cli.ExitOK, "value     5\n", "")

	storetest.Exec(t, j.db, "INSERT INTO articles VALUES (8, 100)")
	j.run("flush", "parked", "retry", "blog", "views:8").Assert(t, cli.ExitOK, "1 entry queued", "")
	j.run("flush", "parked", "drop", "blog", "views:9", "--yes").Assert(t, cli.ExitOK, "1 entry dropped", "")

	j.awaitValue("SELECT views FROM articles WHERE id = 8", 105)
	j.awaitValue("SELECT count(*) FROM lockkeeper_parked", 0)
}

func TestGoJobIsPausedByName(t *testing.T) {
	t.Parallel()
	j := startGoJob(t, "blog", "shop:")

	paused := j.run("flush", "pause", "blog", "--reason", "migration")
	j.run("flush", "status", "blog").Assert(t, cli.ExitOK, "PAUSED by ", "")
	j.paste(paused.Stdout, "flush resume").Assert(t, cli.ExitOK, "blog resumed", "")

	// The mapping's name differs from its table.
	paused = j.run("flush", "pause", "blog", "--reason", "migration", "--table", "articles")
	j.run("flush", "status", "blog", "--check").Assert(t, cli.ExitFailed, "table counter was paused", "")
	j.paste(paused.Stdout, "flush resume").Assert(t, cli.ExitOK, "table articles of job blog resumed", "")

	j.run("flush", "pause", "blog", "--reason", "migration", "--table", "player")
	redistest.WaitFor(t, "a change is held back", func() bool {
		j.server.Do(t, "HINCRBY", "player:1", "points", "1")
		return strings.Contains(j.run("flush", "status", "blog").Stdout, "1 for table player, which is or was paused")
	})
	j.paste(j.run("flush", "status", "blog").Stdout, "flush resume").Assert(t, cli.ExitOK, "table player of job blog resumed", "")
	j.run("flush", "pause", "blog", "--reason", "x", "--table", "typo").Assert(t, cli.ExitUsage, "", "available mappings: counter, player")
}

func TestGoJobIsDrainedByName(t *testing.T) {
	t.Parallel()
	j := startGoJob(t, "blog", "shop:")
	tx, err := j.db.BeginTx(t.Context(), nil) // blocks the worker's writes
	require.NoError(t, err)
	defer tx.Rollback()
	j.server.Do(t, "MSET", "views:7", "4", "views:404", "1")
	j.server.Do(t, "HSET", "player:1", "points", "60")

	j.run("flush", "drain", "blog", "--timeout", "1s").Assert(t, cli.ExitTimeout, "", "not drained within 1s")
	require.NoError(t, tx.Rollback())
	drained := j.run("flush", "drain", "blog", "--timeout", "1m")

	drained.Assert(t, cli.ExitOK, "blog is drained", "")
	assert.Equal(t, storetest.QueryValue[int](t, j.db, "SELECT views FROM articles"), 1007)
	assert.Equal(t, storetest.QueryValue[int](t, j.db, "SELECT points FROM player"), 60)
	j.paste(drained.Stdout, "flush parked ls").Assert(t, cli.ExitOK, "views:404", "")
}

func TestDrainByNameFailsIfWaitingWouldNotHelp(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		obstruct func(*goJob)
		want     string
	}{
		"no worker": {obstruct: func(j *goJob) { j.stop() }, want: "no worker is active"},
		"paused job": {
			obstruct: func(j *goJob) { j.run("flush", "pause", "blog", "--reason", "migration") },
			want:     "blog is paused",
		},
		"paused mapping": {
			obstruct: func(j *goJob) { j.run("flush", "pause", "blog", "--reason", "migration", "--table", "articles") },
			want:     "counter is paused",
		},
		"halted job": {
			obstruct: func(j *goJob) {
				j.server.Do(j.t, "FLUSHALL")
				j.awaitOutput("REDIS EMPTIED", "flush", "status", "blog")
			},
			want: "flush resume --accept-empty",
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			j := startGoJob(t, "blog", "shop:")
			tt.obstruct(j)
			j.server.Do(t, "INCR", "views:7")

			j.run("flush", "drain", "blog", "--timeout", "1m").Assert(t, cli.ExitFailed, "", tt.want)
		})
	}
}

func TestBadJobNameIsRejected(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	file, _ := clitest.PlayersFile(t)
	for name, tt := range map[string]struct {
		args []string
		want string
	}{
		"no job":            {args: []string{"status"}, want: "use lockkeeper flush status JOB"},
		"file without -f":   {args: []string{"status", "players.yaml"}, want: "not a job name; specify the file with -f"},
		"name and file":     {args: []string{"resume", "players", "-f", file}, want: "either one job name or -f FILE"},
		"invalid name":      {args: []string{"status", "{a}"}, want: "{a}"},
		"no key name":       {args: []string{"parked", "show", "typo"}, want: "missing key name"},
		"status of unknown": {args: []string{"status", "typo"}, want: "check --redis and --prefix"},
		"drain of unknown":  {args: []string{"drain", "typo"}, want: "not found"},
		"pause of unknown":  {args: []string{"pause", "typo", "--reason", "x"}, want: "not found"},
		"resume of unknown": {args: []string{"resume", "typo", "--accept-empty"}, want: "not found"},
		"parked of unknown": {args: []string{"parked", "ls", "typo"}, want: "not found"},
	} {
		t.Run(name, func(t *testing.T) {
			args := append([]string{"flush", "--redis", server.URL()}, tt.args...)
			clitest.Run(t, args...).Assert(t, cli.ExitUsage, "", tt.want)
		})
	}

	clitest.Run(t, "flush", "status", "typo", "--check", "--redis", server.URL()).Assert(t, cli.ExitFailed, "has never run here", "")
	assert.Equal[any](t, server.Do(t, "DBSIZE"), int64(0))
}
