package flush_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"sync/atomic"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// beginDrain starts a drain, and returns a function that checks how many keys it still waits for.
func beginDrain(env *flushtest.Env) (requireRemaining func(keys int)) {
	env.T.Helper()
	drain, err := env.NewEngine(env.Conn, nil).BeginDrain(env.T.Context())
	require.NoError(env.T, err)
	return func(keys int) {
		env.T.Helper()
		left, err := drain.Remaining(env.T.Context())
		require.NoError(env.T, err)
		require.Equal(env.T, left.Keys, keys, left)
	}
}

// passWhile runs a pass, and calls change after each batch is read. It aborts the pass once change returns false.
func passWhile(env *flushtest.Env, change func(batches int) bool) {
	env.T.Helper()
	conn := flushtest.NewHookConn(env)
	var isOver atomic.Bool // the worker reads ahead in another goroutine
	conn.Before = func(s flushtest.Step, _ []string) error {
		if s == flushtest.StepPage && isOver.Load() {
			return errors.New("the test ends the pass")
		}
		return nil
	}

	batches := 0
	session := env.Begin(env.NewEngine(conn, func(c *flush.Config) {
		c.Trace.Read = func(int) {
			batches++
			if !isOver.Load() && !change(batches) {
				isOver.Store(true)
			}
		}
	}))
	_, _ = session.Pass(env.T.Context()) // the caller checks what is left
}

func TestDrainWaitsOnlyForEarlierChanges(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "points", "1")
	env.Do("HSET", "player:2", "points", "1")
	env.Do("SADD", env.Keys().Changed, "player:2")
	requireRemaining := beginDrain(env)
	requireRemaining(2)

	passWhile(env, func(batches int) bool {
		env.SetMarked("player:1", "points", "2")
		env.SetMarked(fmt.Sprint("player:", 10+batches), "points", "2")
		return false
	})
	env.Do("SADD", env.Keys().Changed, "player:2")

	require.GreaterOrEqual(t, env.ReadStatus().Dirty, 3, "the later changes must still be pending")
	requireRemaining(0)
	env.AssertRows("SELECT id, score FROM player ORDER BY id", "1 1;2 1")
}

// The application changes a page that the worker has read, and the drain begins before the worker reads the last page.
func TestDrainWaitsForAllPagesOfAKey(t *testing.T) {
	t.Parallel()
	const fields = 3000
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "scores:{game}", Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "score", Create: true,
		Key:     []flush.Column{{Name: "game", Type: flush.Int64}, {Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "value", Type: flush.Int64}},
	})
	env.Config.Batch = 500
	setAll := func(value int) {
		env.DoInTransaction(func(p redis.Pipeliner) {
			for id := range fields {
				p.HSet(t.Context(), "scores:1", id, value)
			}
		})
		env.SetMarked("scores:1", "0", fmt.Sprint(value))
	}
	setAll(1)

	var requireRemaining func(int)
	passWhile(env, func(batches int) bool {
		if batches == 1 {
			setAll(2)
			requireRemaining = beginDrain(env)
			requireRemaining(1)
		}
		return flushtest.QueryText(t, env.DB, "SELECT count(*) FROM score") != fmt.Sprint(fields)
	})
	env.AssertRows("SELECT count(*), min(value) FROM score", fmt.Sprint(fields, " 1"))
	requireRemaining(1)

	env.PassUntilIdle(env.NewSession())
	requireRemaining(0)
	env.AssertRows("SELECT min(value) FROM score", "2")
}

// The hash changes after the worker has read its first page, so only a second read finds the change.
func TestObserverDrainWaitsForAllPagesOfAKey(t *testing.T) {
	t.Parallel()
	const fields = 3000
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "scores:{game}", Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "score", Create: true,
		Key: flushtest.Columns("game int64", "id int64"), Columns: flushtest.Columns("value int64"),
	})
	setAll := func(value int) {
		env.DoMany(fields, func(id int) []any { return []any{"HSET", "scores:1", id, value} })
		env.Do("SADD", env.Keys().Changed, "scores:1")
	}
	setAll(1)
	var hasRead atomic.Bool
	blocked, unblock := context.WithCancel(t.Context())
	defer unblock()
	env.StartWorker("a", env.Sink, func(c *flush.Config) {
		c.Batch = 100
		c.Trace.Read = func(int) {
			hasRead.Store(true)
			<-blocked.Done()
		}
	})
	env.WaitFor("the worker has read a page", hasRead.Load)
	setAll(2)
	observer, err := flush.NewObserver(env.Conn, "", flushtest.JobName, "score")
	require.NoError(t, err)

	drain, err := observer.BeginDrain(t.Context())
	require.NoError(t, err)
	unblock()
	env.WaitFor("the drain ends", func() bool {
		left, err := drain.Remaining(t.Context())
		require.NoError(t, err)
		return left.Keys == 0
	})

	env.AssertRows("SELECT count(*), min(value) FROM score", fmt.Sprint(fields, " 2"))
}

func TestDrainDoesNotWaitForTheEndOfAStream(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "log:{id}", Source: flush.Streams, Table: "log", Create: true,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "n", Type: flush.Int64}},
	})
	add := func(entries int) {
		env.DoInTransaction(func(p redis.Pipeliner) {
			for range entries - 1 {
				p.XAdd(t.Context(), &redis.XAddArgs{Stream: "log:1", Values: []string{"n", "1"}})
			}
		})
		_, err := env.Producer.Do(t.Context(), "log:1", "XADD", "*", "n", "1")
		require.NoError(t, err)
	}

	add(10)
	requireRemaining := beginDrain(env)
	requireRemaining(1)

	add(5000)
	passWhile(env, func(int) bool { return false })
	env.AssertDirtyAndParked(1, 0)
	requireRemaining(0)

	env.PassUntilIdle(env.NewSession())
	_, err := env.Producer.Do(t.Context(), "log:1", "XDEL", "0-1")
	require.NoError(t, err)
	requireRemaining = beginDrain(env)
	requireRemaining(1) // without later entries, the drain waits until the key is clean
}

// The application pushes three entries for each one that the worker writes.
func TestDrainEndsUnderOverload(t *testing.T) {
	t.Parallel()
	const earlier = 1000
	rdb := flushtest.StartRedis(t)
	resume := make(chan struct{})
	var written atomic.Int64
	env := flushtest.NewEnv(t, rdb, flush.Mapping{
		Keys: "log", Source: flush.Lists, Take: true, Name: "log", Values: flushtest.Columns("line text"),
		Func: func(ctx context.Context, _ *sql.Tx, entries []flush.Entry) error {
			written.Add(int64(len(entries)))
			select {
			case <-resume:
			case <-ctx.Done():
			}
			return rdb.RPush(ctx, "log", slices.Repeat([]string{"later"}, 3*len(entries))).Err()
		},
	})
	env.RequireNoError(rdb.RPush(t.Context(), "log", slices.Repeat([]string{"earlier"}, earlier)).Err())
	worker := env.StartWorker("a", env.Sink, func(c *flush.Config) { c.Interval, c.Batch = time.Hour, 10 })
	env.WaitFor("the worker writes", func() bool { return written.Load() > 0 })

	drained := make(chan error, 1)
	go func() { drained <- env.NewEngine(env.Conn, nil).AwaitScans(t.Context()) }()
	env.WaitFor("the worker has seen the request", func() bool { return worker.Log.Contains("restarting the scan") })
	close(resume)
	env.RequireNoError(<-drained)

	awaited := written.Load()
	assert.GreaterOrEqual(t, awaited, earlier, "the drain must wait for all earlier entries")
	assert.LessOrEqual(t, awaited, 2*earlier, "the drain must not keep waiting for later entries")
}

// At any time some entry of the key waits for its parent, but none for long.
func TestDrainEndsWhileLaterEntriesWait(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		mapping flush.Mapping
		command func(post string) []string
	}{
		"hash": {
			mapping: flush.Mapping{
				Each: &flush.Each{Name: "{entry}"},
				Key:  flushtest.Columns("id int64", "entry text"), Columns: flushtest.Columns("post int64"),
			},
			command: func(post string) []string { return []string{"HSET", post, post} },
		},
		"stream": {
			mapping: flush.Mapping{
				Source: flush.Streams,
				Key:    flushtest.Columns("id int64"), Columns: flushtest.Columns("entry text id", "post int64"),
			},
			command: func(post string) []string { return []string{"XADD", "*", "post", post} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := tt.mapping
			m.Keys, m.Table = "log:{id}", "log"
			m.Missing = flush.Keep
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
			env.CreateChildren("log (id bigint, entry varchar(40), post bigint, PRIMARY KEY (id, entry)")
			s := env.NewSession()
			addOrphan := func(post int) {
				command := tt.command(fmt.Sprint(post))
				env.DoMarked("log:1", command[0], command[1:]...)
				env.RunPassWith(s)
			}
			const firstPost, lastPost = 10, 19
			const lag = 3 // each post is inserted this many entries late
			for i := range lag {
				addOrphan(firstPost + i)
			}

			drain, err := env.NewEngine(env.Conn, nil).BeginDrain(t.Context())
			env.RequireNoError(err)
			for post := firstPost; post <= lastPost; post++ {
				env.Exec(fmt.Sprintf("INSERT INTO post VALUES (%d)", post))
				addOrphan(post + lag)

				left, err := drain.Remaining(t.Context())
				assert.NoError(t, err, post)
				if post < firstPost+lag-1 {
					assert.NotEqual(t, left.Keys, 0, "an earlier entry still lacks its parent", post)
				} else if post == lastPost {
					assert.Equal(t, left.Keys, 0, "only later entries lack their parents")
				}
			}
			env.AssertRows("SELECT count(*) FROM log", "10")
		})
	}
}

// While the application's dirty set is too large to timestamp, each call of Remaining moves the drain's cutoff.
func TestDrainKeepsItsCutoffAfterAFailedRequest(t *testing.T) {
	testcost.Long(t, "the drain of a paused job")
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{By: "test"}))
	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the worker is active", func(s flush.Status) bool {
		return len(s.Members) == 1 && s.Members[0].Epoch > 0
	})
	env.SetMarked("player:1", "points", "1")
	env.Do("EVAL", "for i = 0, 100000 do redis.call('SADD', KEYS[1], i) end return 1", "1", env.Keys().Changed)
	conn := flushtest.NewHookConn(env)
	drain, err := env.NewEngine(conn, nil).BeginDrain(t.Context())
	require.NoError(t, err)
	env.Do("DEL", env.Keys().Changed)

	cutoffRequest := []string{"0", strconv.Itoa(source.MaxBulkKeys)}
	conn.Before = func(_ flushtest.Step, args []string) error {
		if slices.Equal(args, cutoffRequest) {
			return errors.New("connection reset")
		}
		return nil
	}
	_, err = drain.Remaining(t.Context())
	require.Error(t, err, "the request for the cutoff must fail")

	conn.Before = nil
	left, err := drain.Remaining(t.Context())
	require.NoError(t, err)
	assert.NotEqual(t, left.Keys, 0, "the drain finished, although player:1 is still dirty")
}
