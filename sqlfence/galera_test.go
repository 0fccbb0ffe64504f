package sqlfence_test

import (
	"context"
	"errors"
	"fmt"
	"slices"
	"sync"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// TestGalera runs workers at both nodes of a cluster at once. A node does not know the locks of the
// other. It finds out at the commit, and only from changed rows. See
// https://mariadb.com/docs/galera-cluster/reference/mariadb-galera-cluster-known-limitations
func TestGalera(t *testing.T) {
	t.Parallel()
	var nodes []storetest.Database
	for _, s := range sqltest.StartGalera(t, 2) {
		// All nodes change the schema in the same order: after this statement, the database exists.
		require.NoError(t, s.Exec(t.Context(), "", "CREATE DATABASE IF NOT EXISTS t1"))
		nodes = append(nodes, storetest.Database{Kind: sqlfence.MariaDB, URL: s.URL("t1"), LongTimeouts: true})
	}
	t.Run("first use", func(t *testing.T) { firstUseAtNodes(t, nodes) })
	t.Run("no lost update", func(t *testing.T) { noLostUpdateAtNodes(t, nodes) })
}

// firstUseAtNodes creates the table, the name of the database and rows of resources at all nodes at once.
func firstUseAtNodes(t *testing.T, nodes []storetest.Database) {
	names := make([]string, 8)
	var wg sync.WaitGroup
	for i := range names {
		db := nodes[i%len(nodes)].Open(t)
		wg.Go(func() {
			ctx := context.Background()
			s, err1 := sqlfence.New(db, sqlfence.MariaDB)
			err2 := s.Migrate(ctx)
			name, err3 := s.Identity(ctx)
			names[i] = name
			assert.NoError(t, errors.Join(err1, err2, err3))
			for round := range 10 {
				if _, err := s.Claim(ctx, fmt.Sprint("r", round), badHold()); err != nil && !errors.Is(err, sqlfence.ErrFenced) {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	names = slices.Compact(names)
	assert.Len(t, names, 1)
}

func noLostUpdateAtNodes(t *testing.T, nodes []storetest.Database) {
	newCounter(t, nodes[0])
	var accepted atomic.Int64
	var wg sync.WaitGroup
	for _, node := range nodes {
		db := node.Open(t)
		s := node.NewFenceStore(t, db)
		wg.Go(func() {
			for accepted.Load() < 500 {
				n, err := claimFirst(context.Background(), db, s, badHold(), pauseRandomly)
				accepted.Add(int64(n))
				if err != nil && !errors.Is(err, sqlfence.ErrFenced) && store.ErrorCode(err) != "1213" {
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	db := nodes[0].Open(t)
	db.SetMaxOpenConns(1)
	storetest.Exec(t, db, "SET wsrep_sync_wait = 1") // the next statement sees the commits of the other node
	if n := storetest.QueryValue[int](t, db, "SELECT n FROM counter"); n != int(accepted.Load()) {
		t.Errorf("%d additions succeeded, and the counter says %d", accepted.Load(), n)
	}
}
