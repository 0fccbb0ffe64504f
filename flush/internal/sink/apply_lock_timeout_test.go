package sink_test

import (
	"context"
	"database/sql"
	"errors"
	"sync/atomic"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A lock timeout undoes only its statement, so the transaction could commit without the entry.
func TestLockTimeoutInFuncLosesNoEntry(t *testing.T) {
	testcost.Long(t, "waits for a lock timeout")
	t.Parallel()
	for name, tt := range map[string]struct {
		report           func(error) error
		wantsSessionWait bool
	}{
		"ignored":   {report: func(error) error { return nil }, wantsSessionWait: true},
		"flattened": {report: func(err error) error { return errors.New(err.Error()) }, wantsSessionWait: true},
		"returned":  {report: func(err error) error { return err }},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
				var hasTimedOut, hasSessionWait atomic.Bool
				views := flush.Mapping{
					Keys: "views", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
					Name: "views", Values: flushtest.Columns("n int64"),
				}
				views.Func = func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
					const query = "SELECT @@innodb_lock_wait_timeout = @@global.innodb_lock_wait_timeout"
					var isDefault bool
					if err := tx.QueryRowContext(ctx, query).Scan(&isDefault); err != nil {
						return err
					}
					hasSessionWait.Store(isDefault)

					_, err := tx.ExecContext(ctx, "UPDATE post SET views = views + ? WHERE id = 1", entries[0].Values["n"])
					if flush.ErrorCode(err) == "" {
						return err
					}
					hasTimedOut.Store(true)
					return tt.report(err)
				}
				env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), views).CreatePosts()
				appTx := env.HoldLocks("UPDATE post SET likes = 1 WHERE id = 1")
				env.Do("RPUSH", "views", `{"n":5}`)

				env.StartWorker("a", env.Sink, nil)
				env.WaitFor("the function's statement has timed out", hasTimedOut.Load)
				env.RequireNoError(appTx.Commit())

				env.WaitForRows(flushtest.SelectViews, "105;200;300")
				assert.Len(t, env.AllParked(), 0)
				assert.Equal(t, hasSessionWait.Load(), tt.wantsSessionWait, "the session's lock timeout applies")
			})
		})
	}
}
