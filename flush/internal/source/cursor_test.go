package source_test

import (
	"context"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// Each server process seeds its hash function at random (dictSetHashFunctionSeed in Redis's server.c), so the same
// cursor stands for other items after a restart.

// An interruptedConn calls interrupt once, between two pages of a Redis key.
type interruptedConn struct {
	lockkeeper.Conn
	key       string
	pagesLeft int // before the interruption
	interrupt func()
}

func (c *interruptedConn) OneServer() bool { return true }

func (c *interruptedConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	isFirstPage := slices.Contains(args, "0")
	if slices.Equal(keys, []string{c.key}) && !isFirstPage {
		c.pagesLeft--
		if c.pagesLeft == 0 {
			c.interrupt()
		}
	}
	return c.Conn.EvalSha(ctx, sha, keys, args)
}

func restartWithData(t *testing.T, server *redistest.Server) {
	server.Do(t, "SAVE")
	server.Restart()
}

func TestLargeKeyIsFullyWrittenIfServerChangesBetweenPages(t *testing.T) {
	t.Parallel()
	const items = 3000
	hideInfo := func(t *testing.T, server *redistest.Server) { server.Do(t, "ACL", "SETUSER", "default", "-info") }
	for _, c := range []struct {
		name      string
		source    flush.Source
		add       string
		interrupt func(*testing.T, *redistest.Server)
	}{
		{name: "hash", source: flush.Hashes, add: "'HSET', 'big', 'm' .. i, i", interrupt: restartWithData},
		{name: "set", source: flush.Sets, add: "'SADD', 'big', 'm' .. i", interrupt: restartWithData},
		{name: "sorted set", source: flush.SortedSets, add: "'ZADD', 'big', i, 'm' .. i", interrupt: restartWithData},
		{name: "hidden run_id", source: flush.Sets, add: "'SADD', 'big', 'm' .. i", interrupt: hideInfo},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flush.Mapping{
				Keys: "big", Source: c.source, Each: &flush.Each{Name: "m{id}"}, Scan: time.Hour,
				Missing: flush.Keep, Table: "big", Create: true, Key: flushtest.Columns("id int64"),
			})
			conn := &interruptedConn{Conn: env.Conn, key: "big", pagesLeft: 1, interrupt: func() { c.interrupt(t, server) }}
			engine := env.NewEngine(conn, nil)
			session := env.Begin(engine)
			env.Do("EVAL", fmt.Sprintf("for i = 1, %d do redis.call(%s) end", items, c.add), 0)
			env.ScanTable("big")

			env.PassUntilFlushed(session)

			require.True(t, conn.pagesLeft <= 0, "the write was interrupted")
			env.AssertRows("SELECT count(*) FROM big", fmt.Sprint(items))

			conn.pagesLeft = 1
			result, err := engine.Scan(t.Context(), "big")
			require.NoError(t, err)
			assert.Equal(t, result.Changed, 0, "no digest covers an item twice")
		})
	}
}

func TestScanCountsGoneKeysExactlyAcrossRestart(t *testing.T) {
	t.Parallel()
	const keys, deleted = 2000, 1100
	players := flushtest.ScannedPlayers()
	players.ScanDeletes = 0.5
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), players)
	env.DoMany(keys, func(i int) []any { return []any{"HSET", fmt.Sprint("player:", i), "points", 1} })
	env.ScanAndPass(env.NewSession())
	env.DoMany(deleted, func(i int) []any { return []any{"DEL", fmt.Sprint("player:", i)} })
	digests := env.Do("KEYS", "*digests*").([]any)[0].(string)
	conn := &interruptedConn{Conn: env.Conn, key: digests, pagesLeft: 2, interrupt: func() { restartWithData(t, server) }}

	result, err := env.NewEngine(conn, nil).Scan(t.Context(), players.Table)

	require.NoError(t, err)
	require.True(t, conn.pagesLeft <= 0, "the scan was interrupted")
	assert.Equal(t, result.Gone, deleted)
	assert.True(t, result.Refused, "more than half of the keys are gone")
}
