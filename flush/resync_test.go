package flush_test

import (
	"fmt"
	"slices"
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestResyncMarksAllKeysRegardlessOfRows(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		const n, mappings = 12, 9 // n keys per mapping
		s := flushtest.FlushAllSources(env, n)
		for _, m := range env.Config.Mappings {
			env.Exec("DELETE FROM " + m.Table)
		}
		env.Exec("INSERT INTO player (id, name, lockkeeper_version) VALUES (500, 'of nobody', 1)")
		env.SetMarked("player:1", "points", "7") // marked already
		e := env.NewEngine(env.Conn, nil)

		var shares []float64
		got, err := e.Resync(t.Context(), "player", func(p flush.Progress) { shares = append(shares, p.Share) })
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: n, Marked: n - 1})
		require.NotEqual(t, len(shares), 0, "progress must be reported")
		assert.Equal(t, shares[len(shares)-1], 1)
		assert.True(t, slices.IsSorted(shares), "progress must not decrease", shares)

		env.AssertStats(env.PassUntilIdle(s), flush.Stats{Keys: n, Upserts: n})
		env.AssertRows("SELECT count(*), sum(score) FROM player", fmt.Sprintf("%d %d", n+1, n*(n-1)/2-1+7))
		env.AssertRows("SELECT count(*) FROM tag", "0")

		got, err = e.Resync(t.Context(), "", nil)
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: mappings * n, Marked: mappings * n})
		env.PassUntilFlushed(s)
		for table, v := range env.Verify(flush.VerifyOptions{}) {
			assert.Equal(t, v.Same, n, table)
			assert.Equal(t, v.Differ, 0, table)
		}
		env.AssertRows("SELECT count(*) FROM event", strconv.Itoa(2*n))

		_, err = e.Resync(t.Context(), "nothing", nil)
		assert.Error(t, err, "the table has no mapping")
	}, flushtest.AllSources()...)
}

func TestResyncRewritesAllStreamEntries(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	for range 3 {
		env.DoMarked("player:1:stream", "XADD", "*", "f", "v")
	}
	env.RunPass()
	env.Exec("DELETE FROM player_stream")

	result, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "player_stream", nil)

	require.NoError(t, err)
	require.Equal(t, result.Marked, 1)
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 3})
	env.AssertRows("SELECT count(*) FROM player_stream", "3")
}

func TestResyncEndsHaltOfRefilledJob(t *testing.T) {
	t.Parallel()
	for name, isNoticed := range map[string]bool{"already halted": true, "loss not yet detected": false} {
		t.Run(name, func(t *testing.T) {
			env, s := flushtest.NewEnvWithOnePlayer(t)
			env.SetMarked("player:2", "name", "Bob")
			env.SetMarked("player:3", "name", "Cid")
			env.RunPassWith(s)
			flushtest.EmptyRedisAndWrite(env)
			if isNoticed {
				env.RequireHalted(env.NewSession())
			}

			result := env.Resync()
			assert.False(t, result.HoldEnded, "two keys are still missing")
			assert.Equal(t, result.Missing, 2)
			assert.Contains(t, result.Halted, `"player:2"`)
			env.RequireHalted(env.NewSession())

			env.Do("HSET", "player:2", "name", "Bea")
			env.DeleteMarked("player:3")
			assert.Equal(t, env.Resync(), flush.Resync{Keys: 2, Marked: 1, HoldEnded: true})
			env.RunPass()
			env.AssertRows(flushtest.SelectPlayers, "1 - 1;2 Bea -")
		})
	}
}

func TestResyncEndsHaltOfMirrorWithStatedDefaults(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Write = flush.Upsert
	m.Absent = flush.AbsentNull
	env, _ := flushtest.NewEnvWithOnePlayer(t, m)
	flushtest.EmptyRedisAndWrite(env)

	result := env.Resync()

	assert.True(t, result.HoldEnded, "the job must resume: "+result.Halted)
}

func TestResyncKeepsHaltOfMergingMapping(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[1].Merge = flush.Max
	env, _ := flushtest.NewEnvWithOnePlayer(t, m)
	flushtest.EmptyRedisAndWrite(env)

	result := env.Resync()

	assert.False(t, result.HoldEnded, "the job must stay halted")
	assert.Contains(t, result.Halted, "mirrors that overwrite whole rows")
	env.RequireHalted(env.NewSession())
}

func TestResyncAfterASnapshotNeedsTheNewValues(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	s := env.NewSession()
	env.SetMarked("player:1", "points", "10")
	env.RunPassWith(s)
	env.Do("SAVE")
	env.SetMarked("player:1", "points", "100")
	env.RunPassWith(s)
	server.Restart()

	result, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.False(t, result.HoldEnded, "the job must stay halted")
	assert.Contains(t, result.Halted, "older")
	env.RequireHalted(s)

	env.Do("HSET", "player:1", "points", "100")
	result, err = env.NewEngine(env.Conn, nil).Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.True(t, result.HoldEnded, "the refill must end the halt", result)
}
