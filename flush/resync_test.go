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
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		const n = 12
		s := flushtest.FlushAllSources(w, n)
		for _, m := range w.Config.Mappings {
			storetest.Exec(t, w.DB, "DELETE FROM "+m.Table)
		}
		storetest.Exec(t, w.DB, "INSERT INTO player (id, name, lockkeeper_version) VALUES (500, 'of nobody', 1)")
		w.SetMarked("player:1", "points", "7") // marked already
		e := w.NewEngine(w.Conn, nil)
		var shares []float64
		got, err := e.Resync(t.Context(), "player", func(p flush.Progress) { shares = append(shares, p.Share) })
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: n, Marked: n - 1})
		if len(shares) == 0 || shares[len(shares)-1] != 1 || !slices.IsSorted(shares) {
			t.Errorf("progress %v", shares)
		}
		w.AssertStats(w.PassUntilIdle(s), flush.Stats{Keys: n, Upserts: n})
		w.AssertRows("SELECT count(*), sum(score) FROM player", fmt.Sprintf("%d %d", n+1, n*(n-1)/2-1+7))
		w.AssertRows("SELECT count(*) FROM tag", "0")

		got, err = e.Resync(t.Context(), "", nil)
		assert.NoError(t, err)
		assert.Equal(t, got, flush.Resync{Keys: 9 * n, Marked: 9 * n})
		w.PassUntilFlushed(s)
		for table, v := range w.Verify(flush.VerifyOptions{}) {
			assert.Equal(t, v.Same, n, table)
			assert.LessOrEqual(t, v.Differ, 0, table)
		}
		w.AssertRows("SELECT count(*) FROM event", strconv.Itoa(2*n))
		_, err = e.Resync(t.Context(), "nothing", nil)
		assert.Error(t, err, "resync of no table")
	}, flushtest.AllSources()...)
}

// TestResyncOfAStream writes all of its entries again.
func TestResyncOfAStream(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), flushtest.PlayerKeysOfEachType()...)
	for range 3 {
		w.DoMarked("player:1:stream", "XADD", "*", "f", "v")
	}
	w.RunPass()
	storetest.Exec(t, w.DB, "DELETE FROM player_stream")
	r, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "player_stream", nil)
	require.NoError(t, err)
	require.Equal(t, r.Marked, 1)
	w.AssertStats(w.RunPass(), flush.Stats{Keys: 1, Upserts: 3})
	w.AssertRows("SELECT count(*) FROM player_stream", "3")
}

func TestResyncEndsTheHoldOfARefilledJob(t *testing.T) {
	t.Parallel()
	for _, isNoticed := range []bool{true, false} {
		w, s := flushtest.NewEnvWithOnePlayer(t)
		w.SetMarked("player:2", "name", "Bob")
		w.SetMarked("player:3", "name", "Cid")
		w.RunPassWith(s)
		flushtest.EmptyRedisAndWrite(w)
		if isNoticed {
			w.RequireHalted(w.NewSession())
		}
		if result := w.Resync(); result.HoldEnded || result.Missing != 2 || !strings.Contains(result.Halted, `"player:2"`) {
			t.Errorf("with two missing keys: %+v", result)
		}
		w.RequireHalted(w.NewSession())
		w.Do("HSET", "player:2", "name", "Bea")
		w.DeleteMarked("player:3")
		result := w.Resync()
		assert.Equal(t, result, flush.Resync{Keys: 2, Marked: 1, HoldEnded: true}, "with all keys")
		w.RunPass()
		w.AssertRows(flushtest.SelectPlayers, "1 - 1;2 Bea -")
	}
}

func TestResyncKeepsTheHoldOfOtherMappings(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Columns[1].Merge = flush.Max
	w, _ := flushtest.NewEnvWithOnePlayer(t, m)
	flushtest.EmptyRedisAndWrite(w)
	result := w.Resync()
	assert.False(t, result.HoldEnded)
	assert.Contains(t, result.Halted, "plain mirrors")
	w.RequireHalted(w.NewSession())
}

func TestResyncAfterASnapshotNeedsTheNewValues(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()))
	s := w.NewSession()
	w.SetMarked("player:1", "points", "10")
	w.RunPassWith(s)
	w.Do("SAVE")
	w.SetMarked("player:1", "points", "100")
	w.RunPassWith(s)
	server.Restart()
	result, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "", nil)
	assert.NoError(t, err)
	assert.False(t, result.HoldEnded)
	assert.Contains(t, result.Halted, "older")
	w.RequireHalted(s)
	w.Do("HSET", "player:1", "points", "100")
	result, err = w.NewEngine(w.Conn, nil).Resync(t.Context(), "", nil)
	if err != nil || !result.HoldEnded {
		t.Errorf("after a refill, the resync says %+v, %v", result, err)
	}
}
