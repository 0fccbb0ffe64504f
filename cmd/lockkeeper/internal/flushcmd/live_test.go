package flushcmd

import (
	"context"
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A changeCapture is a way for a worker to detect changes.
type changeCapture struct {
	mapping   string
	increment incrementFunc
}

// An incrementFunc makes a change in Redis that adds 1 to the sum of column n.
type incrementFunc func(ctx context.Context, env *clitest.FlushEnv, id string) error

// plainCommand increments with one Redis command, in which ID is a placeholder.
func plainCommand(words string) incrementFunc {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		var args []any
		for word := range strings.FieldsSeq(strings.ReplaceAll(words, "ID", id)) {
			args = append(args, word)
		}
		return env.Redis.Do(ctx, args...).Err()
	}
}

// markedCommand is like plainCommand, but marks the change with the script.
func markedCommand(words string) incrementFunc {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		args := strings.Fields(strings.ReplaceAll(words, "ID", id))
		_, err := env.App.Do(ctx, args[1], args[0], args[2:]...)
		return err
	}
}

// listedIn increments in a transaction that also adds the changed key to a set.
func listedIn(set string) incrementFunc {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		_, err := env.Redis.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.HIncrBy(ctx, "c:"+id, "n", 1)
			return p.SAdd(ctx, set, "c:"+id).Err()
		})
		return err
	}
}

func changeCaptures() map[string]changeCapture {
	const (
		hashes  = `keys: "c:{id}", key: {id: int64}, columns: {n: int64}`
		fields  = `keys: c, each: {name: "{id}"}, missing: keep, key: {id: int64}, columns: {n: {type: int64, field: value}}`
		streams = `keys: "c:{id}", source: stream, key: {id: int64}, columns: {entry: {type: text, field: id}, n: int64}`
		taken   = `keys: "c:{id}", source: string, take: true, key: {id: int64}, columns: {n: {type: int64, merge: add}}`
	)
	return map[string]changeCapture{
		"script":            {mapping: hashes, increment: markedCommand("HINCRBY c:ID n 1")},
		"transaction":       {mapping: hashes, increment: listedIn(flush.KeysOf("", "players").Changed)},
		"changed":           {mapping: hashes + ", changed: dirty", increment: listedIn("dirty")},
		"follow":            {mapping: hashes + ", follow: true", increment: plainCommand("HINCRBY c:ID n 1")},
		"scan":              {mapping: hashes + ", scan: {every: 1h}", increment: plainCommand("HINCRBY c:ID n 1")},
		"fields":            {mapping: fields, increment: plainCommand("HINCRBY c ID 1")},
		"streams":           {mapping: streams, increment: markedCommand("XADD c:ID * n 1")},
		"streams with scan": {mapping: streams + ", scan: {every: 1h}", increment: plainCommand("XADD c:ID * n 1")},
		"take":              {mapping: taken + ", follow: true", increment: plainCommand("INCR c:ID")},
	}
}

// busyIDs is the number of IDs that keepCounting cycles through.
const busyIDs = 7

// keepCounting increments in the background until stop is called. counted is the number of acknowledged writes.
func keepCounting(env *clitest.FlushEnv, increment incrementFunc) (counted *atomic.Int64, stop func()) {
	counted = new(atomic.Int64)
	var isStopped atomic.Bool
	var application sync.WaitGroup
	application.Go(func() {
		for !isStopped.Load() {
			if err := increment(context.Background(), env, strconv.FormatInt(counted.Load()%busyIDs, 10)); err != nil {
				env.T.Error(err)
				return
			}
			counted.Add(1)
			time.Sleep(3 * time.Millisecond)
		}
	})

	stop = func() {
		isStopped.Store(true)
		application.Wait()
	}
	env.T.Cleanup(stop)
	return counted, stop
}

// A command covers the changes made before it started. Later ones neither delay it nor fail it.
func TestCommandsFinishUnderConcurrentWrites(t *testing.T) {
	testcost.Long(t, "the commands under constant writes")
	t.Parallel()
	for name, tt := range changeCaptures() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "")
			writeConfig(env, "ttl: 1h\nmappings:\n  - {table: c, create: true, "+tt.mapping+"}\n")
			env.Migrate()

			const busyID, idleID = "1", "100"
			require.NoError(t, tt.increment(t.Context(), env, idleID))
			startRegisteredWorker(env)
			counted, stop := keepCounting(env, tt.increment)
			counted.Add(1) // for idleID
			redistest.WaitFor(t, "the application writes", func() bool { return counted.Load() > 20 })

			drain := func() {
				t.Helper()
				earlier := counted.Load()
				env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
				written, _ := strconv.ParseInt(queryColumn(t, env.App.DB, "SELECT sum(n) FROM c"), 10, 64)
				assert.GreaterOrEqual(t, written, earlier, "the rows must include every increment before the drain")
			}

			drain()
			if name != "take" {
				env.Flush("verify").Assert(t, cli.ExitOK, "", "")
				env.Flush("load", "--dry-run").Assert(t, cli.ExitOK, "", "")
				env.Flush("resync").Assert(t, cli.ExitOK, "", "")
			}

			stop()
			drain()
			assertQuery(env, "SELECT sum(n) FROM c", fmt.Sprint(counted.Load()))

			if name != "take" {
				deletedID := busyID
				if name == "follow" {
					// A notification can arrive after the drain has flushed its change, and would restore the row.
					deletedID = idleID
				}
				env.Exec("DELETE FROM c WHERE id = " + deletedID)
				env.Flush("verify").Assert(t, cli.ExitFailed, "database: no row", "")
			}
		})
	}
}

func TestVerifyAcceptsDroppedOrphans(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	writeConfig(env, `mappings: [{keys: "c:{id}", table: c, no_row: drop, key: {id: int64}, columns: {n: int64}}]`)
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	env.Exec(`CREATE TABLE post (id integer PRIMARY KEY); INSERT INTO post VALUES (1);
		CREATE TABLE c (id integer PRIMARY KEY REFERENCES post, n integer)`)
	env.Flush("migrate").Assert(t, cli.ExitOK, "", "")

	env.Server.Do(t, "HSET", "c:2", "n", "1")
	env.Flush("verify").Assert(t, cli.ExitOK, "1 entry has no row, which no_row: drop allows", "")

	env.Server.Do(t, "HSET", "c:1", "n", "1")
	env.Flush("verify").Assert(t, cli.ExitFailed, "c:1", "")
}

func TestRenamedJobPassesHealthCheck(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	follow := changeCaptures()["follow"]
	start := func(job string) *clitest.Process {
		const format = "job: %s\nttl: 1h\ndatabase: sqlite:%s\nmappings: [{table: c, create: true, %s}]"
		env.File = clitest.WriteFile(t, "f.yaml", fmt.Sprintf(format, job, env.Database, follow.mapping))
		return startRegisteredWorker(env, "--migrate")
	}

	former := start("old")
	keepCounting(env, follow.increment)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	env.Flush("pause", "--reason=rename").Assert(t, cli.ExitOK, "", "")
	awaitStatus(env, "the old job has dirty keys", func(s *jobStatus) bool { return s.Dirty == busyIDs })
	former.Stop()

	oldFile := env.File
	start("new")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")

	env.File = oldFile
	env.Flush("status", "--check", "--max-age=1ms").Assert(t, cli.ExitOK, "REPLACED: job new ", "")
}

func TestJobPassesHealthCheckAfterStepDown(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	worker := startActiveWorker(env)

	env.Flush("step-down").Assert(t, cli.ExitOK, "has stepped down", "")
	worker.WaitForLog("term ended")
	awaitStatus(env, "the worker reports that its term is over", func(s *jobStatus) bool {
		return len(s.Processes) == 1 && s.Processes[0].Epoch != 1
	})

	env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
	env.Server.Do(t, "INCR", "likes:1")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
}

// If Redis is idle, a change that no scan has seen must predate the command. Under writes, it may be a later one.
func TestVerifyReportsUnscannedChangesOnlyIfRedisIsIdle(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	editConfig(env, "    key:", "    scan: {every: 1h, deletes: 100%}\n    key:")
	seedPlayers(env, 3)
	startWorker(env)
	awaitFirstScan(env)
	awaitStatus(env, "its keys are written", func(s *jobStatus) bool { return s.Dirty == 0 })
	assertQuery(env, "SELECT count(*) FROM player", "3")

	env.Server.Do(t, "DEL", "player:1")
	env.Server.Do(t, "HSET", "player:2", "points", "many")
	quiet := env.Flush("verify")
	quiet.Assert(t, cli.ExitFailed, "player:1", "")
	quiet.Assert(t, cli.ExitFailed, "player:2", "")

	keepCounting(env, plainCommand("HINCRBY player:10ID points 1"))
	env.Flush("verify").Assert(t, cli.ExitOK, "pending key", "")
	env.Exec("UPDATE player SET score = 9 WHERE id = 3")
	env.Flush("load", "--dry-run").Assert(t, cli.ExitFailed, "player:3", "1 key differs")
}
