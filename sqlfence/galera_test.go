package sqlfence_test

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Galera nodes don't share row locks. They detect conflicts only at commit, and only on modified rows. See
// https://mariadb.com/docs/galera-cluster/reference/mariadb-galera-cluster-known-limitations
func TestGaleraFencesAcrossNodes(t *testing.T) {
	t.Parallel()
	var nodes []storetest.Database
	for _, s := range sqltest.StartGalera(t, 2) {
		// All nodes apply DDL in the same order, so the database exists after this statement.
		require.NoError(t, s.Exec(t.Context(), "", "CREATE DATABASE IF NOT EXISTS t1"))
		nodes = append(nodes, storetest.Database{Kind: sqlfence.MariaDB, URL: s.URL("t1")})
	}

	t.Run("first use", func(t *testing.T) { testConcurrentFirstUse(t, nodes) })
	t.Run("no lost update", func(t *testing.T) { testNoLostUpdateAcrossNodes(t, nodes) })
	t.Run("aborted write", func(t *testing.T) { testWriteAbortedByOtherNode(t, nodes) })
}

// testWriteAbortedByOtherNode has the application update a row that an open write has already changed.
func testWriteAbortedByOtherNode(t *testing.T, nodes []storetest.Database) {
	db, app, observer := nodes[0].Open(t), nodes[1].Open(t), nodes[0].Open(t)
	storetest.Exec(t, db, "CREATE TABLE totals (id int PRIMARY KEY, n int)")
	storetest.Exec(t, db, "INSERT INTO totals VALUES (1, 0)")
	claim, err := nodes[0].NewFenceStore(t, db).Claim(t.Context(), "totals", storetest.NewHolder(1))
	require.NoError(t, err)
	for _, pool := range []*sql.DB{app, observer} {
		pool.SetMaxOpenConns(1)
		storetest.Exec(t, pool, "SET wsrep_sync_wait = 7")
	}

	err = claim.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE totals SET n = n + 1")
		storetest.Exec(t, app, "UPDATE totals SET n = n + 100")
		assert.Equal(t, storetest.QueryValue[int](t, observer, "SELECT n FROM totals"), 100)
		return err
	})

	assert.Error(t, err)
}

// testConcurrentFirstUse creates the table, the database identity and the resource rows on all nodes concurrently.
func testConcurrentFirstUse(t *testing.T, nodes []storetest.Database) {
	identities := make([]string, 8)
	var wg sync.WaitGroup
	for i := range identities {
		db := nodes[i%len(nodes)].Open(t)
		wg.Go(func() {
			ctx := context.Background()
			fences, err := sqlfence.New(db, sqlfence.MariaDB)
			assert.NoError(t, err)
			assert.NoError(t, fences.Migrate(ctx))
			identities[i], err = fences.Identity(ctx)
			assert.NoError(t, err)

			for round := range 10 {
				_, err := fences.Claim(ctx, fmt.Sprint("r", round), unreliableHolder())
				assert.NoError(t, ignoreFenced(err))
			}
		})
	}
	wg.Wait()

	assert.Len(t, slices.Compact(identities), 1, "all nodes must report the same identity")
}

func testNoLostUpdateAcrossNodes(t *testing.T, nodes []storetest.Database) {
	const deadlockCode = "1213" // how Galera reports a conflict
	newCounter(t, nodes[0])

	var accepted atomic.Int64
	var wg sync.WaitGroup
	for _, node := range nodes {
		db := node.Open(t)
		worker := counterWorker{db: db, fences: node.NewFenceStore(t, db), pause: pauseRandomly}
		wg.Go(func() {
			for accepted.Load() < 500 {
				n, err := worker.claimFirst(context.Background(), unreliableHolder())
				accepted.Add(int64(n))
				if sqlerr.Code(err) != deadlockCode {
					assert.NoError(t, ignoreFenced(err))
				}
			}
		})
	}
	wg.Wait()

	db := nodes[0].Open(t)
	db.SetMaxOpenConns(1)
	storetest.Exec(t, db, "SET wsrep_sync_wait = 1") // the next statement sees the commits of the other node
	assert.Equal(t, counterValue(t, db), int(accepted.Load()))
}
