package reconcile_test

import (
	"fmt"
	"strconv"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// assertNoFindings checks that Verify found no differing key, orphaned row or unreadable value.
func assertNoFindings(t *testing.T, got flush.Verified, when string) {
	t.Helper()
	assert.Equal(t, got.Differ, 0, when, got)
	assert.Equal(t, got.Orphans, 0, when, got)
	assert.Equal(t, got.Unreadable, 0, when, got)
}

// A writer runs alongside each request of Verify, while a worker flushes.
func TestVerifyIgnoresConcurrentWrites(t *testing.T) {
	testcost.Long(t, "verify during writes")
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.StartWorker("a", env.NewSink(env.Database.Open(t)), func(cfg *flush.Config) {
			cfg.Batch, cfg.Interval = 50, 5*time.Millisecond
		})
		var turns atomic.Int64
		for range 20 {
			writeSources(env, turns.Add(1))
		}
		env.WaitForStatus("the first writes are flushed", flushtest.IsFlushed)

		var writers sync.WaitGroup
		defer writers.Wait()
		tap := flushtest.NewHookConn(env)
		tap.Before = func(flushtest.Step, []string) error {
			writers.Go(func() { writeSources(env, turns.Add(1)) })
			return nil
		}

		compared := 0
		for range 4 {
			found, err := env.NewEngine(tap, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{})
			require.NoError(t, err)
			writers.Wait() // so that no list outgrows its limit
			for _, v := range found {
				compared += v.Same + v.Pending
				assertNoFindings(t, v, "during the writes")
				assert.Equal(t, v.Parked, 0, v)
			}
		}
		assert.Greater(t, compared, 0)

		env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
		same := 0
		for _, v := range env.Verify(flush.VerifyOptions{}) {
			same += v.Same
			assertNoFindings(t, v, "after the writes")
			assert.Equal(t, v.Pending, 0, v)
			assert.Equal(t, v.Parked, 0, v)
		}
		assert.Greater(t, same, 0)
	}, flushtest.AllSources()...)
}

// writeSources writes, deletes and empties keys of several sources. Any goroutine may call it.
func writeSources(env *flushtest.Env, turn int64) {
	n := fmt.Sprint(turn)
	id, other := fmt.Sprint(turn%20), fmt.Sprint(turn*7%23)
	for _, c := range [][]string{
		{"player:" + id, "HSET", "name", n, "points", n}, {"player:" + other, "DEL"},
		{"tags:" + id, "SADD", fmt.Sprint(turn % 7)}, {"tags:" + other, "SPOP"},
		{"queue:" + id, "RPUSH", n}, {"queue:" + id, "LTRIM", "-5", "-1"},
		{"board:" + id, "ZADD", n, id}, {fmt.Sprint("events:", turn%3), "XADD", "*", "n", n},
	} {
		_, err := env.Producer.Do(env.T.Context(), c[0], c[1], c[2:]...)
		assert.NoError(env.T, err)
	}
}

// The application changes its keys just before Verify reads them, and the worker flushes them just before Verify checks
// for dirty keys. Every comparison therefore finds a difference, and no key is ever dirty.
func TestVerifyIgnoresChangesFlushedBetweenItsRequests(t *testing.T) {
	t.Parallel()
	fields := flush.Mapping{
		Keys: "fields", Each: &flush.Each{}, Missing: flush.Keep, Table: "field", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "value", Type: flush.Text}},
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), append(flushtest.AllSources(), fields)...)
	session := env.NewSession()
	turn := 0
	change := func() {
		turn++
		env.DoMarked("greeting:1", "SET", fmt.Sprint("hello ", turn))
		env.DoMarked("events:1", "XADD", "*", "n", fmt.Sprint(turn))
		env.DoMarked("fields", "HSET", fmt.Sprint("field ", turn), "1")
	}
	change()
	tap := flushtest.NewHookConn(env)
	tap.Before = func(next flushtest.Step, _ []string) error {
		if next == flushtest.StepRead {
			change()
		} else {
			env.PassUntilFlushed(session)
		}
		return nil
	}

	for _, table := range []string{"greeting", "event", "field"} {
		found, err := env.NewEngine(tap, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Table: table})
		require.NoError(t, err)
		v := found[0]
		assert.Equal(t, v.Differ, 0, table)
		assert.NotEqual(t, v.Same+v.Pending, 0, table)
	}
}

// The requests are the same on all databases, so SQLite is enough.
func TestVerifyIgnoresWriteBetweenAnyTwoRequests(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct{ isFlushed, beforeRequest bool }{
		"written after":  {},
		"flushed before": {isFlushed: true, beforeRequest: true},
		"flushed after":  {isFlushed: true},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.AllSources()...)
			session := flushtest.FlushAllSources(env, 3)
			env = env.WithMappings(flushtest.Players(), mappingFor("tag"), mappingFor("queue"), mappingFor("event"))
			tap := flushtest.NewHookConn(env)
			engine := env.NewEngine(tap, nil)

			steps := 1 // the number of requests in the latest run
			at := 0    // the request at which the keys change
			hasWritten := false
			for ; at < steps; at++ {
				steps = 0
				write := func() error {
					if steps++; steps-1 == at && !hasWritten {
						hasWritten = true // only once, even if a script has to be loaded
						n := strconv.Itoa(at + 10)
						env.SetMarked("player:1", "points", n)
						env.DeleteMarked("player:2")
						env.DoMarked("tags:1", "SADD", n)
						env.DoMarked("events:1", "XADD", "*", "n", n)
						env.DoMarked("queue:2", "LSET", "0", n)
						if tt.isFlushed {
							env.RunPassWith(session)
						}
					}
					return nil
				}
				if tt.beforeRequest {
					tap.Before = func(flushtest.Step, []string) error { return write() }
				} else {
					tap.After = func(flushtest.Step) error { return write() }
				}

				list, err := engine.Verify(t.Context(), env.Sink, flush.VerifyOptions{})
				tap.Before, tap.After = nil, nil
				hasWritten = false
				require.NoError(t, err)
				for _, v := range list {
					assertNoFindings(t, v, fmt.Sprint("write at request ", at))
				}

				env.SetMarked("player:2", "points", "1")
				env.DoMarked("tags:1", "SPOP")
				env.RunPassWith(session)
			}
			assert.GreaterOrEqual(t, at, 10, "requests tested")
		})
	}
}

// The delete gets its mark between the comparison and the repair.
func TestRepairTreatsInFlightDeleteAsPending(t *testing.T) {
	t.Parallel()
	env, _ := flushtest.NewEnvWithOnePlayer(t)
	env.Do("DEL", "player:1")
	markAtTheEnd := func(p flush.Progress) {
		if p.Share == 1 {
			env.DeleteMarked("player:1")
		}
	}

	v := env.Verify(flush.VerifyOptions{Repair: true, Deletes: 1, Progress: markAtTheEnd})["player"]

	assert.Equal(t, v.Orphans, 0)
	assert.Equal(t, v.Pending, 1)
}
