package flush_test

import (
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// TestResync marks all keys, whatever rows the database has.
func TestResync(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		const n = 12
		s := flushtest.FlushAllSources(env, n)
		for _, m := range env.Config.Mappings {
			storetest.Exec(t, env.DB, "DELETE FROM "+m.Table)
		}
		storetest.Exec(t, env.DB, "INSERT INTO player (id, name, lockkeeper_version) VALUES (500, 'of nobody', 1)")
		env.SetMarked("player:1", "points", "7") // marked already
		e := env.NewEngine(env.Conn, nil)
		var shares []float64
		got, err := e.Resync(t.Context(), "player", func(p flush.Progress) { shares = append(shares, p.Share) })
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: n, Marked: n - 1})
		if len(shares) == 0 || shares[len(shares)-1] != 1 || !slices.IsSorted(shares) {
			t.Errorf("progress %v", shares)
		}
		env.AssertStats(env.PassUntilIdle(s), flush.Stats{Keys: n, Upserts: n})
		env.AssertRows("SELECT count(*), sum(score) FROM player", fmt.Sprintf("%d %d", n+1, n*(n-1)/2-1+7))
		env.AssertRows("SELECT count(*) FROM tag", "0")

		got, err = e.Resync(t.Context(), "", nil)
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: 9 * n, Marked: 9 * n})
		env.PassUntilFlushed(s)
		for table, v := range env.Verify(flush.VerifyOptions{}) {
			assert.Equal(t, v.Same, n, table)
			assert.LessOrEqual(t, v.Differ, 0, table)
		}
		env.AssertRows("SELECT count(*) FROM event", strconv.Itoa(2*n))
		_, err = e.Resync(t.Context(), "nothing", nil)
		assert.Error(t, err, "resync of no table")
	}, flushtest.AllSources()...)
}

// TestResyncOfAStream writes all of its entries again.
func TestResyncOfAStream(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	for range 3 {
		env.DoMarked("player:1:stream", "XADD", "*", "f", "v")
	}
	env.RunPass()
	storetest.Exec(t, env.DB, "DELETE FROM player_stream")
	r, err := env.NewEngine(env.Conn, nil).Resync(t.Context(), "player_stream", nil)
	require.NoError(t, err)
	require.Equal(t, r.Marked, 1)
	env.AssertStats(env.RunPass(), flush.Stats{Keys: 1, Upserts: 3})
	env.AssertRows("SELECT count(*) FROM player_stream", "3")
}

func TestResyncEndsTheHoldOfARefilledJob(t *testing.T) {
	t.Parallel()
	for _, isNoticed := range []bool{true, false} {
		env, s := flushtest.NewEnvWithOnePlayer(t)
		env.SetMarked("player:2", "name", "Bob")
		env.SetMarked("player:3", "name", "Cid")
		env.RunPassWith(s)
		flushtest.EmptyRedisAndWrite(env)
		if isNoticed {
			env.RequireHalted(env.NewSession())
		}
		if result := env.Resync(); result.HoldEnded || result.Missing != 2 || !strings.Contains(result.Halted, `"player:2"`) {
			t.Errorf("with two missing keys: %+v", result)
		}
		env.RequireHalted(env.NewSession())
		env.Do("HSET", "player:2", "name", "Bea")
		env.DeleteMarked("player:3")
		result := env.Resync()
		assert.Equal(t, result, flush.Resync{Keys: 2, Marked: 1, HoldEnded: true}, "with all keys")
		env.RunPass()
		env.AssertRows(flushtest.SelectPlayers, "1 - 1;2 Bea -")
	}
}

func TestResyncKeepsTheHoldOfOtherMappings(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[1].Merge = flush.Max
	env, _ := flushtest.NewEnvWithOnePlayer(t, m)
	flushtest.EmptyRedisAndWrite(env)
	result := env.Resync()
	assert.False(t, result.HoldEnded)
	assert.Contains(t, result.Halted, "plain mirrors")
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
	assert.False(t, result.HoldEnded)
	assert.Contains(t, result.Halted, "older")
	env.RequireHalted(s)
	env.Do("HSET", "player:1", "points", "100")
	result, err = env.NewEngine(env.Conn, nil).Resync(t.Context(), "", nil)
	if err != nil || !result.HoldEnded {
		t.Errorf("after a refill, the resync says %+v, %v", result, err)
	}
}
