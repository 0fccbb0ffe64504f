package flush_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The code of the README and of the packages' documentation that needs a server and a
// database. A test in the root compares it with the README.

func nightlyReport(ctx context.Context, addr string, report func(context.Context, lockkeeper.Fence) error) error {
	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
	if err != nil {
		return err
	}
	defer locks.Close(ctx)
	return locks.Mutex("nightly-report").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		return report(ctx, lease.Fence()) // ctx is canceled if the lease is lost
	})
}

func changePlayers(ctx context.Context, conn lockkeeper.Conn) error {
	players, err := flush.NewProducer(conn, "", "players")
	if err != nil {
		return err
	}
	if err := players.Set(ctx, "player:7", "name", "Ann", "points", "12"); err != nil {
		return err
	}
	if _, err := players.Do(ctx, "player:7", "HINCRBY", "points", "10"); err != nil {
		return err
	}
	return players.Delete(ctx, "player:8")
}

func countUnderClaim(ctx context.Context, db *sql.DB, locks *lockkeeper.Client) error {
	fences, err := sqlfence.New(db, sqlfence.SQLite)
	if err != nil {
		return err
	}
	return locks.Mutex("report").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		claim, err := fences.Claim(ctx, "report", lease) // before the first read
		if err != nil {
			return err
		}
		return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE totals SET n = n + 1")
			return err
		})
	})
}

func TestReadme(t *testing.T) {
	t.Parallel()
	ctx := t.Context()
	server := redistest.Start(t)

	var fence lockkeeper.Fence
	err := nightlyReport(ctx, server.Addr(), func(_ context.Context, f lockkeeper.Fence) error {
		fence = f
		return nil
	})
	require.NoError(t, err)
	require.True(t, fence.Valid(), "the fencing token must be valid", fence)

	conn := redistest.NewConn(server.Addr())
	t.Cleanup(conn.Close)
	require.NoError(t, changePlayers(ctx, conn))
	assert.Equal(t, server.Do(t, "HGET", "player:7", "points"), "22")
	assert.Equal[any](t, server.Do(t, "ZCARD", flush.KeysOf("", "players").Dirty), int64(2))

	db := storetest.OpenFile(t, storetest.NewFile(t))
	fences, err := sqlfence.New(db, sqlfence.SQLite)
	require.NoError(t, err)
	require.NoError(t, fences.Migrate(ctx))
	storetest.Exec(t, db, "CREATE TABLE totals (n INTEGER); INSERT INTO totals VALUES (0)")
	locks, err := lockkeeper.New(conn, lockkeeper.Config{})
	require.NoError(t, err)
	t.Cleanup(func() { _ = locks.Close(context.Background()) })

	require.NoError(t, countUnderClaim(ctx, db, locks))
	assert.Equal(t, storetest.QueryValue[int](t, db, "SELECT n FROM totals"), 1)
}
