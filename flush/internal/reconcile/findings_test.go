package reconcile_test

import (
	"fmt"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// TestVerifyWhileWriting: with writers beside each of its requests and a worker that flushes, verify reports
// no difference.
func TestVerifyWhileWriting(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.StartWorker("a", env.NewSink(env.Database.Open(t)), func(cfg *flush.Config) { cfg.Batch, cfg.Interval = 50, 5*time.Millisecond })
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
				assert.LessOrEqual(t, v.Differ+v.Orphans+v.Unreadable+v.Parked, 0, v)
			}
		}
		env.WaitForStatus("everything is flushed", flushtest.IsFlushed)
		same := 0
		for table, v := range env.Verify(flush.VerifyOptions{}) {
			same += v.Same
			assert.LessOrEqual(t, v.Differ+v.Orphans+v.Pending+v.Unreadable+v.Parked, 0, table, v)
		}
		if compared == 0 || same == 0 {
			t.Error("nothing was compared")
		}
	}, flushtest.AllSources()...)
}

// writeSources writes, deletes and empties keys of several sources. Any goroutine may call it.
func writeSources(env *flushtest.Env, turn int64) {
	n, id, other := fmt.Sprint(turn), fmt.Sprint(turn%20), fmt.Sprint(turn*7%23)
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

// TestVerifyBesideAQuickWorker: the application changes its keys just before each read of verify, and the worker writes
// the changes just before each look at the marks. So each comparison finds a difference, and no look finds a mark.
func TestVerifyBesideAQuickWorker(t *testing.T) {
	t.Parallel()
	fields := flush.Mapping{
		Keys: "fields", Each: &flush.Each{}, Table: "field", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "value", Type: flush.Text}},
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), append(flushtest.AllSources(), fields)...)
	s := env.NewSession()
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
			env.PassUntilFlushed(s)
		}
		return nil
	}
	for _, table := range []string{"greeting", "event", "field"} {
		found, err := env.NewEngine(tap, nil).Verify(t.Context(), env.Sink, flush.VerifyOptions{Table: table})
		require.NoError(t, err)
		v := found[0]
		assert.LessOrEqual(t, v.Differ, 0)
		assert.NotEqual(t, v.Same+v.Pending, 0)
	}
}

// TestVerifyDuringAWrite: a key that is written, and perhaps flushed, between any two steps of verify is no
// difference. The steps are the same on all databases.
func TestVerifyDuringAWrite(t *testing.T) {
	t.Parallel()
	for _, what := range []string{"written after", "flushed before", "flushed after"} {
		t.Run(what, func(t *testing.T) {
			did, where, _ := strings.Cut(what, " ")
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.AllSources()...)
			s := flushtest.FlushAllSources(env, 3)
			env = env.WithMappings(flushtest.Players(), flushtest.AllSources()[5], flushtest.AllSources()[6], flushtest.AllSources()[8]) // those whose keys change
			tap := flushtest.NewHookConn(env)
			e := env.NewEngine(tap, nil)
			steps, at, worked := 1, 0, false
			for ; at < steps; at++ {
				steps = 0
				work := func() error {
					if steps++; steps-1 == at && !worked {
						worked = true // only once, even if a script has to be loaded
						n := strconv.Itoa(at + 10)
						env.SetMarked("player:1", "points", n)
						env.DeleteMarked("player:2")
						env.DoMarked("tags:1", "SADD", n)
						env.DoMarked("events:1", "XADD", "*", "n", n)
						env.DoMarked("queue:2", "LSET", "0", n)
						if did == "flushed" {
							env.RunPassWith(s)
						}
					}
					return nil
				}
				if where == "before" {
					tap.Before = func(flushtest.Step, []string) error { return work() }
				} else {
					tap.After = func(flushtest.Step) error { return work() }
				}
				list, err := e.Verify(t.Context(), env.Sink, flush.VerifyOptions{})
				tap.Before, tap.After, worked = nil, nil, false
				require.NoError(t, err)
				for _, v := range list {
					assert.LessOrEqual(t, v.Differ+v.Orphans+v.Unreadable, 0, at, v)
				}
				env.SetMarked("player:2", "points", "1")
				env.DoMarked("tags:1", "SPOP")
				env.RunPassWith(s)
			}
			assert.GreaterOrEqual(t, at, 10)
		})
	}
}

// The delete gets its mark between the comparison and the repair.
func TestRepairOfADeleteOnItsWay(t *testing.T) {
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
