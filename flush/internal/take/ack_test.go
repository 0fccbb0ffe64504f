package take_test

import (
	"context"
	"errors"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A renamed job looks only in Redis for the entries of its predecessor. A batch must therefore stay staged for as long
// as Redis has no copy of the entries that it parked.
func TestBatchStaysStagedUntilItsParkedEntriesArePublished(t *testing.T) {
	t.Parallel()
	cases := map[string]struct {
		batchSize     int
		failedWorkers int
	}{
		"the next worker fails too":      {batchSize: 10, failedWorkers: 2},
		"the next batch is acknowledged": {batchSize: 2, failedWorkers: 1},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue := flushtest.LogQueue()
			queue.Create = false
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), queue)
			env.Exec("CREATE TABLE log (id integer PRIMARY KEY, line text CONSTRAINT short_line CHECK (length(line) = 1))")
			env.Do("RPUSH", "log", "x") // a mapping's very first batch is followed by a check, and not overlapped by the next
			env.RunPass()
			env.Exec("DELETE FROM log")
			env.Do("RPUSH", "log", "too long", "a", "b")

			errPublish := errors.New("connection reset")
			conn := flushtest.NewHookConn(env)
			conn.Before = func(step flushtest.Step, args []string) error {
				publishesEntry := step == flushtest.StepAck && strings.Contains(strings.Join(args, " "), "short_line")
				if publishesEntry {
					return errPublish
				}
				return nil
			}
			for range tc.failedWorkers {
				engine := env.NewEngine(conn, func(cfg *flush.Config) { cfg.Batch = tc.batchSize })
				_, err := env.Begin(engine).Pass(t.Context())
				require.ErrorIs(t, err, errPublish)
			}
			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")

			renamed := env.WithJobName("renamed")
			renamed.RunPass()
			renamed.AssertPauses("log*")

			// A healthy worker publishes the entry and drops the batches, without writing them again.
			env.RunPass()
			env.AssertDirtyAndParked(0, 1)
			env.AssertReply("1", "HLEN", stagingLogKey) // only the field "ids"
			env.AssertRows(flushtest.SelectLines, "a;b")
		})
	}
}

// noShebangConn rejects scripts that declare flags, as Redis 6.2 does. Later versions run a script without flags by the
// rules of 6.2: when memory is full, its first write must be one that uses none
// (https://redis.io/docs/latest/develop/programmability/eval-intro/#execution-under-low-memory-conditions).
type noShebangConn struct{ lockkeeper.Conn }

func (c noShebangConn) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	if strings.HasPrefix(src, "#!") {
		return nil, lockkeeper.NewReplyError("ERR Error compiling script: user_script:1: unexpected symbol near '#'")
	}
	return c.Conn.Eval(ctx, src, keys, args)
}

// Only dropping the staged batches frees memory, so whatever must be published before that has to fit in a full Redis.
func TestFullRedis62DropsStagedBatches(t *testing.T) {
	t.Parallel()
	cases := map[string]struct{ constraint string }{
		"an entry is parked":            {constraint: "CHECK (line <> 'x')"},
		"an entry waits for its parent": {constraint: "REFERENCES letters (letter)"},
	}
	for name, tc := range cases {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			queue := flushtest.LogQueue()
			queue.Create = false
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), queue)
			env.Exec(
				"CREATE TABLE letters (letter text PRIMARY KEY)",
				"INSERT INTO letters VALUES ('a'), ('b')",
				"CREATE TABLE log (id integer PRIMARY KEY, line text "+tc.constraint+")",
			)
			env.Do("RPUSH", "log", "a", "x", "b")

			engine := env.NewEngine(noShebangConn{env.Conn}, func(cfg *flush.Config) {
				cfg.Trace.Read = func(int) { env.Do("CONFIG", "SET", "maxmemory", "1") }
			})
			env.RunPassWith(env.Begin(engine))

			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")
			env.AssertReply("1", "HLEN", stagingLogKey) // only the field "ids"
		})
	}
}

func TestWorkerStartsOnAFullRedis62(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.LogQueue())
	env.Do("RPUSH", "log", "a", "b")
	env.Do("CONFIG", "SET", "maxmemory", "1")

	engine := env.NewEngine(noShebangConn{env.Conn}, nil)
	locks := env.NewLocks(lockkeeper.Config{})
	var running sync.WaitGroup
	t.Cleanup(running.Wait)
	running.Go(func() { assert.ErrorIs(t, engine.Run(t.Context(), locks), context.Canceled) })

	env.WaitForRows(flushtest.SelectLines, "a;b")
	env.AssertReply("0", "LLEN", "log")
}
