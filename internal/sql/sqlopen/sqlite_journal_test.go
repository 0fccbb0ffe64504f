package sqlopen_test

import (
	"context"
	"database/sql"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A sharedFile is an application's file with a rollback journal, and an empty table t.
type sharedFile struct {
	t         *testing.T
	app, ours *sql.DB
}

func newSharedFile(t *testing.T) *sharedFile {
	t.Helper()
	path := storetest.NewFile(t)
	app := openAsApplication(t, path)
	storetest.Exec(t, app, "CREATE TABLE t (n)")
	return &sharedFile{t: t, app: app, ours: requireOpenWith(t, path, sqlopen.ReadWrite)}
}

// startReport keeps a query of the application open until the returned transaction ends.
func (f *sharedFile) startReport() *sql.Tx {
	f.t.Helper()
	report, err := f.app.BeginTx(f.t.Context(), nil)
	require.NoError(f.t, err)
	require.NoError(f.t, report.QueryRow(countRows).Scan(new(int)))
	return report
}

const countRows = "SELECT count(*) FROM t"

// canRead reports whether a reader without a busy timeout gets in.
func (f *sharedFile) canRead() bool { return f.app.QueryRow(countRows).Scan(new(int)) == nil }

func TestBlockedCommitRollsBackAndLetsReadersIn(t *testing.T) {
	t.Parallel()
	f := newSharedFile(t)
	f.ours.SetMaxOpenConns(1)
	report := f.startReport()
	tx, err := f.ours.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	_, err = tx.Exec("INSERT INTO t VALUES (1)")
	require.NoError(t, err)

	err = tx.Commit()

	assert.ErrorContains(t, err, "a long query is blocking the commit")
	assert.True(t, sqlopen.IsDown(err), "a starting worker must retry", err)
	assert.Equal(t, storetest.QueryValue[int](t, f.app, countRows), 0)
	assert.Equal(t, storetest.QueryValue[int](t, f.ours, "PRAGMA busy_timeout"), 5000, "for other statements")
	require.NoError(t, report.Rollback())
}

// SQLite counts the time that it has slept, and not the time on the clock, so a slow host extends a wait. The test
// therefore reads the timeout that is in effect.
func TestStatementThatCommitsItselfWaitsForLessThanASecond(t *testing.T) {
	t.Parallel()
	f := newSharedFile(t)

	storetest.Exec(t, f.ours, "INSERT INTO t SELECT timeout FROM pragma_busy_timeout")

	const readerPollMs = 100
	assert.Less(t, storetest.QueryValue[int](t, f.app, "SELECT n FROM t")+readerPollMs, 1000)
}

func TestBlockedStatementIsRepeatedAfterReadersHadTheirTurn(t *testing.T) {
	testcost.Long(t, "waits for a busy timeout")
	t.Parallel()
	f := newSharedFile(t)
	report := f.startReport()
	result := make(chan error, 1)
	go func() {
		_, err := f.ours.Exec("INSERT INTO t VALUES (1)")
		result <- err
	}()

	redistest.WaitFor(t, "the statement keeps readers out", func() bool { return !f.canRead() })
	redistest.WaitFor(t, "readers get in again", f.canRead)
	require.NoError(t, report.Rollback())

	assert.NoError(t, <-result)
	assert.Equal(t, storetest.QueryValue[int](t, f.app, countRows), 1)
}

// Otherwise, the blocked commits of several workers would keep readers out without a break.
func TestNoOtherWriterStartsDuringTheReadersTurn(t *testing.T) {
	testcost.Long(t, "waits for a busy timeout")
	t.Parallel()
	f := newSharedFile(t)
	report := f.startReport()
	ctx, cancel := context.WithCancel(t.Context())
	var worker sync.WaitGroup
	worker.Go(func() {
		for ctx.Err() == nil {
			_, _ = f.ours.ExecContext(ctx, "INSERT INTO t VALUES (1)")
		}
	})
	isWriterKeptOut := func() bool {
		_, err := f.app.Exec("BEGIN IMMEDIATE; ROLLBACK")
		return err != nil
	}

	const streak = 5 // more than the start of an attempt could explain
	seen := 0
	redistest.WaitFor(t, "readers get in, but writers don't", func() bool {
		seen++
		if !isWriterKeptOut() || !f.canRead() {
			seen = 0
		}
		return seen == streak
	})

	cancel()
	worker.Wait()
	require.NoError(t, report.Rollback())
}

// Spilling the page cache bounds its memory, but takes an exclusive lock.
func TestOnlyAVeryLargeTransactionKeepsReadersOutBeforeItCommits(t *testing.T) {
	t.Parallel()
	f := newSharedFile(t)
	tx, err := f.ours.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	insertMegabytes := func(n int) {
		for range n {
			_, err := tx.Exec("INSERT INTO t VALUES (zeroblob(1000000))")
			require.NoError(t, err)
		}
	}

	insertMegabytes(8)
	assert.True(t, f.canRead(), "after 8 MB")
	insertMegabytes(32)
	assert.False(t, f.canRead(), "after 40 MB")

	var waitMs int
	require.NoError(t, tx.QueryRow("PRAGMA busy_timeout").Scan(&waitMs))
	assert.Equal(t, waitMs, 0, "a spill must not wait for readers")
	require.NoError(t, tx.Rollback())
	assert.Equal(t, storetest.QueryValue[int](t, f.ours, "PRAGMA busy_timeout"), 5000, "after the rollback")
}
