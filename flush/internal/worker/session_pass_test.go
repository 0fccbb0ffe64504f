package worker_test

import (
	"context"
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestPassMirrorsInsertsUpdatesAndDeletes(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann", "points", "10")
		env.SetMarked("player:2", "name", "Bob")
		env.SetMarked("player:3", "name", "Cid", "points", "30", "other", "x")
		env.AssertDirtyAndParked(3, 0)

		s := env.NewSession()
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 3})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann 10;2 Bob -;3 Cid 30")
		env.AssertDirtyAndParked(0, 0)

		env.AssertStats(env.RunPassWith(s), flush.Stats{})
		env.SetMarked("player:1", "points", "11")
		env.SetMarked("player:1", "points", "12")
		env.DeleteMarked("player:2")
		env.DeleteMarked("player:99") // never existed
		env.AssertDirtyAndParked(3, 0)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 2})
		env.AssertRows(flushtest.SelectPlayers, "1 Ann 12;3 Cid 30")

		// Deleted and created again, before and after a flush.
		env.DeleteMarked("player:3")
		env.SetMarked("player:3", "name", "Cyd")
		env.DeleteMarked("player:1")
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		env.AssertRows(flushtest.SelectPlayers, "3 Cyd -")

		env.SetMarked("player:1", "name", "Amy")
		env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 1})
		env.AssertRows(flushtest.SelectPlayers, "1 Amy -;3 Cyd -")
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestPassWritesOneTransactionPerBatch(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		const n, batchSize = 123, 10
		for i := range n {
			env.SetMarked(fmt.Sprintf("player:%d", i), "name", fmt.Sprintf("p%d", i), "points", fmt.Sprint(i))
		}
		var batches, transactions int
		var traced flush.Stats
		e := env.NewEngine(env.Conn, func(cfg *flush.Config) {
			cfg.Batch = batchSize
			cfg.Trace.Wrote = func(flush.Stats) { batches++ }
			cfg.Trace.Transaction = func(tr flush.TransactionTrace) {
				transactions++
				if tr.Err == nil && tr.Took > 0 {
					traced.Add(tr.Tables["player"])
				}
			}
		})
		env.DeleteMarked("player:0")

		env.AssertStats(env.RunPassWith(env.Begin(e)), flush.Stats{Keys: n, Upserts: n - 1, Deletes: 1})
		env.AssertStats(traced, flush.Stats{Upserts: n - 1, Deletes: 1})
		assert.Equal(t, transactions, batches)

		// A batch that is read while another is being acknowledged can have fewer keys.
		const minBatches = n/batchSize + 1
		assert.GreaterOrEqual(t, batches, minBatches)
		assert.LessOrEqual(t, batches, 2*minBatches)
		env.AssertRows("SELECT count(*), sum(score) FROM player", fmt.Sprint(n-1, n*(n-1)/2))
		env.AssertRows("SELECT count(*) FROM player WHERE name = concat('p', score) AND id = score", fmt.Sprint(n-1))
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestPassHandlesLargestBatch(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		const n = 5000
		ctx := t.Context()
		env.DoInTransaction(func(p redis.Pipeliner) {
			for i := range n {
				key := fmt.Sprintf("player:%d", i)
				p.HSet(ctx, key, "name", "x")
				p.ZAdd(ctx, env.Keys().Dirty, redis.Z{Score: 1, Member: key}) // marked by hand, without a version
			}
		})
		e := env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Batch = n })

		env.AssertStats(env.RunPassWith(env.Begin(e)), flush.Stats{Keys: n, Upserts: n})
		env.AssertRows("SELECT count(*) FROM player", fmt.Sprint(n))
		env.AssertDirtyAndParked(0, 0)
	})
}

func TestHotKeyStarvesNobody(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		const others = 20
		env.SetMarked("player:0", "points", "0")
		for i := range others {
			env.SetMarked(fmt.Sprintf("player:%d", i+1), "points", "1")
		}

		// The hot key would keep the pass going forever, so fail the last other key's acknowledgment. A Trace hook can't
		// pick that moment: a periodic check changes how writes and acknowledgments interleave.
		lastKey := fmt.Sprintf("player:%d", others)
		errLastKey := errors.New("the last key is written")
		conn := flushtest.NewHookConn(env)
		conn.Before = func(step flushtest.Step, args []string) error {
			if step == flushtest.StepAck && strings.Contains(strings.Join(args, " "), lastKey) {
				return errLastKey
			}
			return nil
		}

		steps := 0
		ctx, cancel := context.WithCancel(t.Context())
		defer cancel()
		e := env.NewEngine(conn, func(cfg *flush.Config) {
			cfg.Batch = 1
			cfg.Trace.Read = func(int) {
				steps++
				env.SetMarked("player:0", "points", fmt.Sprint(steps)) // before every write
				if steps > 10*others {
					cancel()
				}
			}
		})

		_, err := env.Begin(e).Pass(ctx)
		assert.ErrorIs(t, err, errLastKey, "the pass must reach the last key")
		assert.LessOrEqual(t, steps, others+2, "the hot key must not be read again and again")
		env.AssertRows("SELECT count(*) FROM player", fmt.Sprint(others+1))
		env.AssertDirtyAndParked(2, 0) // the hot key, and the key whose acknowledgment failed

		env.RunPass()
		env.AssertDirtyAndParked(0, 0)
		env.AssertRows("SELECT score FROM player WHERE id = 0", fmt.Sprint(steps))
	})
}

// passSteps are the Redis requests of a pass. Tests interfere just before each of them.
var passSteps = []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck}

func TestChangeDuringPassIsNotLost(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for _, at := range passSteps {
			conn := flushtest.NewHookConn(env)
			s := env.Begin(env.NewEngine(conn, nil))
			env.SetMarked("player:1", "name", "warm up")
			env.RunPassWith(s)

			env.SetMarked("player:1", "name", "old")
			env.SetMarked("player:2", "name", "same")
			changed := false
			conn.Before = func(step flushtest.Step, _ []string) error {
				if step == at && !changed {
					changed = true
					env.SetMarked("player:1", "name", "new")
				}
				return nil
			}

			want := flush.Stats{Keys: 2, Upserts: 2, Changed: 1}
			if at == flushtest.StepPage {
				want.Changed = 0
			}
			env.AssertStats(env.RunPassWith(s), want)
			env.AssertDirtyAndParked(want.Changed, 0)

			env.RunPass()
			env.AssertRows(flushtest.SelectPlayers, "1 new -;2 same -")
			env.AssertDirtyAndParked(0, 0)
		}
	})
}

func TestDeleteDuringPassIsNotLost(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for _, at := range passSteps {
			for _, recreated := range []bool{false, true} {
				conn := flushtest.NewHookConn(env)
				s := env.Begin(env.NewEngine(conn, nil))
				env.SetMarked("player:1", "name", "warm up")
				env.RunPassWith(s)

				env.SetMarked("player:1", "name", "old", "points", "1")
				done := false
				conn.Before = func(step flushtest.Step, _ []string) error {
					if step == at && !done {
						done = true
						env.DeleteMarked("player:1")
						if recreated {
							env.SetMarked("player:1", "name", "new")
						}
					}
					return nil
				}

				env.RunPassWith(s)
				env.RunPass()

				want := ""
				if recreated {
					want = "1 new -"
				}
				env.AssertRows(flushtest.SelectPlayers, want)
				env.AssertDirtyAndParked(0, 0)

				env.DeleteMarked("player:1")
				env.RunPass()
			}
		}
	})
}

func TestCanceledPassWritesNothingAndKeepsKeysDirty(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann")
		env.SetMarked("player:2", "name", "Bob")
		ctx, cancel := context.WithCancel(t.Context())
		s := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) { cancel() }
		}))

		_, err := s.Pass(ctx)

		assert.ErrorIs(t, err, context.Canceled)
		assert.NotErrorIs(t, err, sqlfence.ErrFenced)
		env.AssertRows(flushtest.SelectPlayers, "")
		env.AssertDirtyAndParked(2, 0)
		env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 2, Upserts: 2})
	})
}

// Flushing is what frees memory.
func TestPassSucceedsWhenRedisIsFull(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	for i := range 200 {
		env.SetMarked("player:"+strconv.Itoa(i), "name", "Ann")
	}
	env.Do("SADD", env.Keys().Changed, "player:1")
	s := env.NewSession()
	env.Do("CONFIG", "SET", "maxmemory", "1")
	err := env.Producer.Set(t.Context(), "player:1", "name", "Amy")
	require.ErrorContains(t, err, "OOM", "Redis must be full")

	env.AssertStats(env.RunPassWith(s), flush.Stats{Keys: 200, Upserts: 200})
	env.AssertDirtyAndParked(0, 0)
}

// Keys in the changed set get their versions 1,000 at a time, which must not limit the batch size.
func TestOwnTransactionsFillABatch(t *testing.T) {
	t.Parallel()
	const dirtyKeys = 3000
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.Players())
	env.DoMany(dirtyKeys, func(i int) []any {
		return []any{"HSET", "player:" + strconv.Itoa(i), "name", "n", "points", i}
	})
	env.DoMany(dirtyKeys, func(i int) []any { return []any{"SADD", env.Keys().Changed, "player:" + strconv.Itoa(i)} })

	var batches []int
	env.PassUntilIdle(env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Batch = flush.MaxBatch
		cfg.Trace.Read = func(keys int) { batches = append(batches, keys) }
	})))

	assert.SliceEqual(t, batches, []int{dirtyKeys})
}

// BenchmarkFlush flushes 20,000 changed keys of three columns from a real server into a new file, in
// batches.
func BenchmarkFlush(b *testing.B) {
	const keys = 20000
	for _, batch := range []int{500, 2000, 5000} {
		b.Run(fmt.Sprint("batch=", batch), func(b *testing.B) {
			rdb := redis.NewClient(&redis.Options{Addr: redistest.Start(b).Addr(), ContextTimeoutEnabled: true})
			defer func() { _ = rdb.Close() }()
			conn := goredisconn.New(rdb)
			db, err := storetest.Database{Kind: sqlfence.SQLite, URL: "sqlite:" + b.TempDir() + "/bench.db"}.NewPool(b.Context())
			require.NoError(b, err)
			defer func() { _ = db.Close() }()
			mappings := []flush.Mapping{flushtest.Players()}
			sink, err := flush.NewSQL(db, sqlfence.SQLite, mappings)
			require.NoError(b, err)
			require.NoError(b, sink.Migrate(b.Context()))
			engine, err := flush.New(conn, sink, flush.Config{Job: flushtest.JobName, Mappings: mappings, Batch: batch})
			require.NoError(b, err)
			session, err := engine.Begin(b.Context(), storetest.NewHolder(1))
			require.NoError(b, err)

			for b.Loop() {
				b.StopTimer()
				_, err := rdb.Pipelined(b.Context(), func(p redis.Pipeliner) error {
					for i := range keys {
						key := fmt.Sprintf("player:%d", i)
						p.HSet(b.Context(), key, "name", "Ann", "points", i)
						p.ZAdd(b.Context(), flush.KeysOf("", flushtest.JobName).Dirty, redis.Z{Score: 1, Member: key})
					}
					return nil
				})
				if err != nil {
					b.Fatal(err)
				}

				b.StartTimer()
				if stats, err := session.Pass(b.Context()); err != nil || stats.Upserts != keys {
					b.Fatalf("got %+v and the error %v, want %d upserts", stats, err, keys)
				}
			}
			b.ReportMetric(float64(keys*b.N)/b.Elapsed().Seconds(), "rows/s")
		})
	}
}
