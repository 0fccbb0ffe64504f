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

func TestSlowFuncLiftsLockTimeoutOnlyForItsOwnWrites(t *testing.T) {
	testcost.Long(t, "waits for a slow function")
	t.Parallel()
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		var timeouts []string // which one applied to each call
		sleeper := func(name string) flush.Mapping {
			m := flush.Mapping{Keys: name, Name: name, Source: flush.Lists, Take: true, Values: flushtest.Columns("seconds int64")}
			m.Func = func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
				const query = "SELECT if(@@innodb_lock_wait_timeout = @@global.innodb_lock_wait_timeout, 'session', 'flush'), sleep(?)"
				var timeout string
				err := tx.QueryRowContext(ctx, query, entries[0].Values["seconds"]).Scan(&timeout, new(int))
				timeouts = append(timeouts, timeout)
				return err
			}
			return m
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), sleeper("ranking"), sleeper("other"))
		session := env.NewSession()
		write := func(key string, seconds int) []string {
			timeouts = nil
			env.Do("RPUSH", key, seconds)
			stats, err := session.Pass(t.Context())
			env.RequireNoError(err)
			assert.Equal(t, stats.Taken, 1)
			return timeouts
		}

		assert.SliceEqual(t, write("ranking", 3), []string{"flush", "session"}, "the first slow call")
		assert.SliceEqual(t, write("other", 0), []string{"flush"}, "another mapping")
		assert.SliceEqual(t, write("ranking", 3), []string{"session"}, "the second slow call")
		assert.SliceEqual(t, write("ranking", 0), []string{"session"}, "the first quick call")
		assert.SliceEqual(t, write("ranking", 0), []string{"flush"}, "the second quick call")
	})
}
