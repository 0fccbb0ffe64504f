package flushcmd

import (
	"bytes"
	"context"
	"encoding/json"
	"io"
	"maps"
	"net"
	"os"
	"path/filepath"
	"strings"
	"sync"
	"sync/atomic"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/config"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/flushfile"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestVerifyFindsAndRepairsDifferences(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	env.Flush("verify").
		Assert(t, cli.ExitUnavailable, "", "no such file; to create it, run "+commandLine(env, "migrate"))
	_, err := os.Stat(env.Database)
	assert.Error(t, err, "verify must not create the database")

	env.Migrate()
	worker := startActiveWorker(env)
	seedPlayers(env, 40)
	writeMarked(env, "tags:1", "SADD", "a", "b")
	env.Flush("resync").Assert(t, cli.ExitOK, "", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")

	for _, args := range [][]string{nil, {"--full"}, {"--table", "tag"}, {"--repair", "--deletes", "5%"}} {
		env.Flush("verify", args...).Assert(t, cli.ExitOK, "Redis and the database match\n", "")
	}
	env.Flush("verify", "--sample", "10").Assert(t, cli.ExitOK, "player  10    0     10    0 ", "")
	env.Flush("verify", "--sample", "10").Assert(t, cli.ExitOK, "no differences found in the sample\n", "")

	env.Exec("UPDATE player SET name = 'zz' WHERE id = 3")
	env.Exec("DELETE FROM player WHERE id = 4")
	env.Exec("DELETE FROM tag WHERE member = 'a'")
	env.Exec("INSERT INTO player VALUES (500, 'x', 1, 1)")

	result := env.Flush("verify")
	result.Assert(t, cli.ExitFailed, "", "lockkeeper: found differences between Redis and the database (see above)\n")
	result.Assert(t, cli.ExitFailed, `player:3  player.name  Redis: "n3"  database: "zz"`+"\n", "")
	result.Assert(t, cli.ExitFailed, "player:4  player  Redis: a row  database: no row\n", "")
	result.Assert(t, cli.ExitFailed, `tags:1  tag  Redis: member "a"  database: no row`+"\n", "")
	result.Assert(t, cli.ExitFailed, "player:500  player  Redis: no key  database: a row\n", "")
	env.Flush("verify", "--differences", "1").
		Assert(t, cli.ExitFailed, "and more in table player; increase --differences to see them\n", "")
	env.Flush("verify", "--ignore-orphans").Assert(t, cli.ExitFailed, "", "differ")

	worker.Stop() // otherwise, it might insert the missing row before the rows are counted
	env.Flush("verify", "--repair", "--deletes", "1%").Assert(t, cli.ExitFailed,
		"table player: 1 of 40 rows have no Redis key, which exceeds the 1% limit; no rows were deleted\n", "")
	startActiveWorker(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")
	env.Flush("verify", "--ignore-orphans").Assert(t, cli.ExitOK, "Redis and the database match\n", "")
	env.Flush("verify").Assert(t, cli.ExitFailed, "", "differ")

	env.Flush("verify", "--repair", "--deletes", "10%").
		Assert(t, cli.ExitOK, "all differing keys are marked as dirty and will be flushed again\n", "")
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")

	result = env.Flush("verify", "--json")
	result.Assert(t, cli.ExitOK, "", "")
	var found struct {
		OK     bool             `json:"ok"`
		Tables []flush.Verified `json:"tables"`
	}
	require.NoError(t, json.Unmarshal([]byte(result.Stdout), &found))
	require.Len(t, found.Tables, 2)
	assert.True(t, found.OK, result.Stdout)
	assert.Equal(t, found.Tables[0].Same, 40)
	assert.Equal(t, found.Tables[0].Rows, 40)
	assert.Equal(t, found.Tables[1].Same, 1)
	assert.Equal(t, result.Stderr, "")

	env.Exec("ALTER TABLE player RENAME COLUMN name TO title")
	env.Flush("verify").Assert(t, cli.ExitUnavailable, "", "; see lockkeeper flush migrate -f ")
}

func TestResyncMarksExistingKeys(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	seedPlayers(env, 700)

	env.Flush("resync", "--table", "tag").Assert(t, cli.ExitOK,
		"0 keys in table tag of job players: 0 marked as dirty; to wait for the flush, run lockkeeper flush drain", "")
	env.Flush("resync").
		Assert(t, cli.ExitOK, "700 keys in players: 700 marked as dirty; to wait for the flush, run ", "")
	env.Flush("resync").Assert(t, cli.ExitOK,
		"700 keys in players: 0 marked as dirty, 700 already dirty; to wait for the flush, run ", "")
	env.Flush("resync", "--json").Assert(t, cli.ExitOK, "{\n  \"keys\": 700,\n  \"marked\": 0\n}\n", "")
	assert.Equal(t, readStatus(env).Dirty, 700)

	startActiveWorker(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	awaitTotals(env.App, 700, 700)
}

func TestInterruptedCommandsReportProgress(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	const keys = 10_000
	seedPlayers(env, keys)
	scripts := int64(10)
	if redistest.IsRedis6(t) {
		scripts += 3 // the requests that detect the lack of script flags
	}

	for _, tt := range []struct{ verb, want string }{
		{verb: "resync", want: " keys so far; "},
		{verb: "plan", want: " keys; nothing was written\n"}, // needs the keys that resync marked
		{verb: "verify", want: " rows so far: 0 differ"},
	} {
		ctx, interrupt := context.WithCancel(t.Context())
		proxyURL := relayScripts(env, scripts, interrupt)

		result := clitest.Call(ctx, t, nil, "flush", tt.verb, "-f", env.File, "--redis", proxyURL)

		const interrupted = "lockkeeper: interrupted: "
		result.Assert(t, cli.ExitFailed, "", tt.want)
		assert.Contains(t, result.Stderr, interrupted, tt.verb)
		_, summary, _ := strings.Cut(result.Stderr, interrupted) // a slow run prints its progress first
		assert.NotContains(t, summary, " 0 keys", tt.verb)
	}

	dirty := readStatus(env).Dirty
	assert.NotEqual(t, dirty, 0, "resync must have started")
	assert.NotEqual(t, dirty, keys, "resync must not have finished")
}

// relayScripts starts a proxy for env's Redis server. It forwards n script calls, and calls interrupt before the next.
func relayScripts(env *clitest.FlushEnv, n int64, interrupt func()) (url string) {
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(env.T, err)
	var relays sync.WaitGroup
	env.T.Cleanup(func() { _ = listener.Close(); relays.Wait() })

	counter := &scriptCounter{limit: n, exceeded: interrupt}
	relays.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial("tcp", env.Server.Addr())
			if err != nil {
				env.T.Error(err)
				return
			}
			relays.Go(func() { _, _ = io.Copy(io.MultiWriter(counter, server), client); _ = server.Close() })
			relays.Go(func() { _, _ = io.Copy(client, server); _ = client.Close() })
		}
	})
	return "redis://" + listener.Addr().String()
}

type scriptCounter struct {
	seen     atomic.Int64
	limit    int64
	exceeded func()
}

func (c *scriptCounter) Write(requests []byte) (int, error) {
	if c.seen.Add(int64(bytes.Count(requests, []byte("evalsha")))) > c.limit {
		c.exceeded()
	}
	return len(requests), nil
}

func TestPlanShowsChangesWithoutWriting(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	temporary := t.TempDir()

	result := clitest.RunCommand(t, clitest.Command(t, []string{"TMPDIR=" + temporary}, env.Args("plan")...))
	files, err := os.ReadDir(temporary)
	assert.NoError(t, err)
	assert.Len(t, files, 0, "plan must remove its temporary files")
	result.Assert(t, cli.ExitOK, "0 pending keys in job players -> sqlite:"+env.Database+" (dry run)\n", "")
	result.Assert(t, cli.ExitOK, "table player\n  does not exist; flush migrate would create it\n", "")
	result.Assert(t, cli.ExitOK, "SQL for player:\n    CREATE TABLE ", "")
	result.Assert(t, cli.ExitOK, "\n    INSERT INTO \"player\"", "")
	files, _ = os.ReadDir(filepath.Dir(env.Database))
	assert.Len(t, files, 0, "plan must not create the database")
	assert.Equal(t, env.Redis.DBSize(t.Context()).Val(), 0, "plan must not create Redis keys")

	env.Migrate()
	worker := startActiveWorker(env)
	for i := range 4 {
		env.App.SetPoints(i, 1)
	}
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")
	worker.SignalAndWait(syscall.SIGTERM)

	env.App.SetPoints(1, 2)                                // an update
	env.App.SetPoints(2, 1)                                // unchanged
	env.App.SetPoints(10, 5)                               // an insert
	writeMarked(env, "player:3", "DEL")                    // a delete
	writeMarked(env, "player:x\n", "HSET", "points", "1")  // an invalid ID
	writeMarked(env, "player:11", "HSET", "points", "a\n") // not a number
	writeMarked(env, "tags:1", "SADD", "a", "b")
	writeMarked(env, "other", "SET", "1")
	err = env.Redis.SAdd(clitest.Context(t), "lockkeeper:flush:{players}:changed", "player:77").Err()
	require.NoError(t, err)
	const allRows = "SELECT id || ' ' || score || ' ' || lockkeeper_version FROM player ORDER BY id"
	rowsBefore := queryColumn(t, env.App.DB, allRows)
	redisBefore := dumpRedis(env)

	result = env.Flush("plan")
	for _, want := range []string{
		"Plan: 2 to insert, 1 to update, 1 to delete, 3 to park\n",
		"8 pending keys in job players -> ",
		"1 more pending key not shown: over the --keys limit, deferred, or not picked up by a pass yet\n",
		"TABLE   INSERT  UPDATE  DELETE  SAME  GONE  PARK  PAUSED\n" +
			"player  1       1       1       1     0     2     0\n" +
			"tag     1       0       0       0     0     0     0\n",
		"1 key matches no mapping and would be parked\n",
		"  update player:1\n    score: 1 -> 2\n",
		"  insert player:10\n    name: NULL\n    score: 5\n",
		"  delete player:3\n",
		"  insert tags:1\n    member: \"a\"\n    member: \"b\"\n",
		`  "player:x\n"  player.id: `,
		`  player:11  player.score: field "points": "a\n" is not a 64-bit integer`,
		"  other  no mapping matches this key\n",
	} {
		assert.Contains(t, result.Stdout, want)
	}
	assert.Equal(t, result.Code, cli.ExitOK)
	assert.Equal(t, result.Stderr, "")

	env.Flush("plan", "--keys", "2", "--changes", "1").Assert(t, cli.ExitOK, "2 pending keys in job players -> ", "")
	var plan flush.Plan
	require.NoError(t, json.Unmarshal([]byte(env.Flush("plan", "--json").Stdout), &plan))
	assert.Equal(t, plan.Keys, 8)
	assert.Equal(t, plan.Unmapped, 1)
	require.Len(t, plan.Tables, 2)
	assert.Equal(t, plan.Tables[0].Update, 1)
	assert.Len(t, plan.Tables[0].Changes, 3)

	assert.True(t, maps.Equal(dumpRedis(env), redisBefore), "plan must not write to Redis")
	assert.Equal(t, queryColumn(t, env.App.DB, allRows), rowsBefore, "plan must not write to the database")

	env.Flush("pause", "--reason", "why", "--by", "ana", "--table", "tag").Assert(t, cli.ExitOK, "", "")
	env.Flush("plan").Assert(t, cli.ExitOK, "table tag of job players is paused by ana: why\n", "")

	env.Exec("ALTER TABLE player DROP COLUMN score")
	env.Flush("plan").Assert(t, cli.ExitOK, "\nPROBLEM: player: ", "")
	result = env.Flush("plan")
	assert.NotContains(t, result.Stdout, "CREATE TABLE", "the table exists already")
}

func TestSuggestedCommandsAreShellQuoted(t *testing.T) {
	t.Parallel()
	for name, want := range map[string]string{
		"players.yaml": "lockkeeper flush run -f players.yaml",
		"my file.yaml": "lockkeeper flush run -f 'my file.yaml'",
		"it's":         `lockkeeper flush run -f 'it'\''s'`,
	} {
		assert.Equal(t, (&flushfile.Definition{File: &config.File{Name: name}}).Command("run"), want, name)
	}
}

func TestTakeMappingIsPlannedButNotVerifiedOrLoaded(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.Exec("INSERT INTO player VALUES (7, 'Ann', 1000, 0)")
	writeConfig(env, `mappings:
  - {name: points, keys: points, each: {name: "{id}"}, take: true, table: player, write: update,
     key: {id: int64}, columns: {score: {type: int64, merge: add}}}
  - {name: names, keys: names, each: {name: "{id}"}, table: player, write: update,
     key: {id: int64}, columns: {name: {type: text, field: value}}}
`)
	env.Server.Do(t, "HSET", "points", "7", "3", "8", "1", "total", "4")

	plan := env.Flush("plan")
	for _, want := range []string{
		"2 entries would be removed from Redis\n",
		"1 entry would be parked (no matching row)",
		"stay in Redis (not matched by the mapping):\n    points total ",
		"(id = 7)\n    score: 1000 -> 1003\n",
	} {
		plan.Assert(t, cli.ExitOK, want, "")
	}

	env.Flush("migrate").Assert(t, cli.ExitOK, "is ready", "")
	env.Flush("load").Assert(t, cli.ExitOK, "points needs no load", "")
	env.Flush("verify").Assert(t, cli.ExitOK, "not compared: points\n", "")
	env.Flush("verify", "--table", "points", "--json").
		Assert(t, cli.ExitFailed, `"not_compared"`, "nothing was compared")
}

func TestVerifyGivesARemedyForDroppedStreamEntries(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, `interval: 10ms
mappings:
  - {name: audit, keys: "log:{user}", source: stream, table: log, create: true,
     key: {user: int64}, columns: {id: text, n: int64}}
`)
	env.Migrate()
	env.Exec("CREATE TRIGGER reject BEFORE INSERT ON log WHEN new.n = 13 BEGIN SELECT RAISE(ABORT, 'rejected'); END")
	writeMarked(env, "log:1", "XADD", "1-1", "n", "1")
	writeMarked(env, "log:1", "XADD", "2-1", "n", "not a number")
	writeMarked(env, "log:1", "XADD", "3-1", "n", "13")
	startActiveWorker(env)
	env.Flush("drain").Assert(t, cli.ExitOK, "", "")
	env.Flush("parked", "drop", "--all", "--yes").Assert(t, cli.ExitOK, "", "")

	result := env.Flush("verify")

	for _, want := range []string{"log:1 2-1 ", "log:1 3-1 ", "run XDEL"} {
		result.Assert(t, cli.ExitFailed, want, "")
	}

	writeMarked(env, "log:1", "XDEL", "2-1", "3-1")
	env.Flush("verify").Assert(t, cli.ExitOK, "", "")
}
