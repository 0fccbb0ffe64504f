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
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A marking is a way in which a worker learns of changes. Each call of count adds 1 to the sum of the column n.
type marking struct {
	mapping string
	count   func(ctx context.Context, env *clitest.FlushEnv, id string) error
}

// command returns the count of an application that sends one command. ID stands for the id.
func command(words string) func(context.Context, *clitest.FlushEnv, string) error {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		var args []any
		for word := range strings.FieldsSeq(strings.ReplaceAll(words, "ID", id)) {
			args = append(args, word)
		}
		return env.Redis.Do(ctx, args...).Err()
	}
}

// markedCommand is command for an application that marks its changes with the script.
func markedCommand(words string) func(context.Context, *clitest.FlushEnv, string) error {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		args := strings.Fields(strings.ReplaceAll(words, "ID", id))
		_, err := env.App.Do(ctx, args[1], args[0], args[2:]...)
		return err
	}
}

// listedIn returns the count of an application that adds each changed key to a set.
func listedIn(set string) func(context.Context, *clitest.FlushEnv, string) error {
	return func(ctx context.Context, env *clitest.FlushEnv, id string) error {
		_, err := env.Redis.TxPipelined(ctx, func(p redis.Pipeliner) error {
			p.HIncrBy(ctx, "c:"+id, "n", 1)
			return p.SAdd(ctx, set, "c:"+id).Err()
		})
		return err
	}
}

func listMarkings() map[string]marking {
	const (
		hashes  = `keys: "c:{id}", key: {id: int64}, columns: {n: int64}`
		fields  = `keys: c, each: {name: "{id}"}, key: {id: int64}, columns: {n: {type: int64, field: value}}`
		streams = `keys: "c:{id}", source: stream, key: {id: int64}, columns: {entry: {type: text, field: id}, n: int64}`
		taken   = `keys: "c:{id}", source: string, take: true, key: {id: int64}, columns: {n: {type: int64, merge: add}}`
	)
	return map[string]marking{
		"script":            {hashes, markedCommand("HINCRBY c:ID n 1")},
		"transaction":       {hashes, listedIn(flush.KeysOf("", "players").Changed)},
		"changed":           {hashes + ", changed: dirty", listedIn("dirty")},
		"follow":            {hashes + ", follow: true", command("HINCRBY c:ID n 1")},
		"scan":              {hashes + ", scan: {every: 1h}", command("HINCRBY c:ID n 1")},
		"fields":            {fields, command("HINCRBY c ID 1")},
		"streams":           {streams, markedCommand("XADD c:ID * n 1")},
		"streams with scan": {streams + ", scan: {every: 1h}", command("XADD c:ID * n 1")},
		"take":              {taken + ", follow: true", command("INCR c:ID")},
	}
}

// keepCounting lets the application count until stop is called. counted has the writes that Redis has confirmed.
func keepCounting(env *clitest.FlushEnv, m marking) (counted *atomic.Int64, stop func()) {
	counted = new(atomic.Int64)
	var isStopped atomic.Bool
	var application sync.WaitGroup
	application.Go(func() {
		for !isStopped.Load() {
			if err := m.count(context.Background(), env, strconv.FormatInt(counted.Load()%7, 10)); err != nil {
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

// TestCommandsEndBesideAnApplication: later changes neither delay a command nor fail it, and earlier ones count.
func TestCommandsEndBesideAnApplication(t *testing.T) {
	t.Parallel()
	for name, m := range listMarkings() {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := clitest.NewFlushEnv(t, "")
			env.File = clitest.WriteFile(t, "players.yaml", fmt.Sprintf("job: players\nttl: 1h\ndatabase: sqlite:%s\nmappings:\n  - {table: c, create: true, %s}\n", env.Database, m.mapping))
			env.Migrate()
			const busyID, idleID = "1", "100"
			require.NoError(t, m.count(t.Context(), env, idleID))
			reports(env)
			counted, stop := keepCounting(env, m)
			counted.Add(1) // for idleID
			redistest.WaitFor(t, "the application writes", func() bool { return counted.Load() > 20 })
			drain := func() {
				t.Helper()
				earlier := counted.Load()
				env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
				if written, _ := strconv.ParseInt(rows(t, env.App.DB, "SELECT sum(n) FROM c"), 10, 64); written < earlier {
					t.Errorf("the rows have %d of the %d counts from before the drain", written, earlier)
				}
			}
			drain()
			if name != "take" {
				env.Flush("verify").Assert(t, cli.ExitOK, "", "")
				env.Flush("load", "--dry-run").Assert(t, cli.ExitOK, "", "")
				env.Flush("resync").Assert(t, cli.ExitOK, "", "")
			}
			stop()
			drain()
			wantQuery(env, "SELECT sum(n) FROM c", fmt.Sprint(counted.Load()))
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
	env.File = clitest.WriteFile(t, "players.yaml", "job: players\ndatabase: sqlite:"+env.Database+`
mappings: [{keys: "c:{id}", table: c, no_row: drop, key: {id: int64}, columns: {n: int64}}]`)
	env.App = clitest.NewApplication(t, env.Redis, "", env.Database)
	env.Exec(`CREATE TABLE post (id integer PRIMARY KEY); INSERT INTO post VALUES (1);
		CREATE TABLE c (id integer PRIMARY KEY REFERENCES post, n integer)`)
	env.Flush("migrate").Assert(t, cli.ExitOK, "", "")
	env.Server.Do(t, "HSET", "c:2", "n", "1")
	env.Flush("verify").Assert(t, cli.ExitOK, "1 entry has no row, which no_row: drop allows", "")
	env.Server.Do(t, "HSET", "c:1", "n", "1")
	env.Flush("verify").Assert(t, cli.ExitFailed, "c:1", "")
}

func TestRenamedJobRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "")
	m := listMarkings()["follow"]
	start := func(job string) *clitest.Process {
		env.File = clitest.WriteFile(t, "f.yaml", fmt.Sprintf("job: %s\nttl: 1h\ndatabase: sqlite:%s\nmappings: [{table: c, create: true, %s}]", job, env.Database, m.mapping))
		return reports(env, "--migrate")
	}
	former := start("old")
	keepCounting(env, m)
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	env.Flush("pause", "--reason=rename").Assert(t, cli.ExitOK, "", "")
	until(env, "the old job has marks that it will not flush", func(j *jobStatus) bool { return j.Dirty == 7 })
	former.Stop()
	oldFile := env.File
	start("new")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
	env.File = oldFile
	env.Flush("status", "--check", "--max-age=1ms").Assert(t, cli.ExitOK, "REPLACED: job new ", "")
}

func TestStepDownRaisesNoAlarm(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").UseTakeMappings("")
	worker := works(env)
	env.Flush("step-down").Assert(t, cli.ExitOK, "has stepped down", "")
	worker.WaitForLog("term ended")
	until(env, "the worker reports that its term is over", func(j *jobStatus) bool { return len(j.Processes) == 1 && j.Processes[0].Epoch != 1 })
	env.Flush("status", "--check").Assert(t, cli.ExitOK, "", "")
	env.Server.Do(t, "INCR", "likes:1")
	env.Flush("drain").Assert(t, cli.ExitOK, "is drained", "")
}

// On a quiet Redis, a change that no scan has seen is from before the start. Beside an application, it may be a later one.
func TestChangesThatNoScanHasSeen(t *testing.T) {
	t.Parallel()
	env := clitest.NewFlushEnv(t, "").Migrate()
	env.File = clitest.WriteFile(t, "scans.yaml", strings.Replace(clitest.ReadFile(t, env.File), "    key:", "    scan: {every: 1h, deletes: 100%}\n    key:", 1))
	fill(env, 3)
	runs(env)
	until(env, "the only scan is over", func(j *jobStatus) bool { return j.Worker() != nil && len(j.Worker().Scans) > 0 })
	until(env, "its keys are written", func(j *jobStatus) bool { return j.Dirty == 0 })
	wantQuery(env, "SELECT count(*) FROM player", "3")
	env.Server.Do(t, "DEL", "player:1")
	env.Server.Do(t, "HSET", "player:2", "points", "many")
	quiet := env.Flush("verify")
	quiet.Assert(t, cli.ExitFailed, "player:1", "")
	quiet.Assert(t, cli.ExitFailed, "player:2", "")
	keepCounting(env, marking{count: command("HINCRBY player:10ID points 1")})
	env.Flush("verify").Assert(t, cli.ExitOK, "pending key", "")
	env.Exec("UPDATE player SET score = 9 WHERE id = 3")
	env.Flush("load", "--dry-run").Assert(t, cli.ExitFailed, "player:3", "1 key differs")
}
