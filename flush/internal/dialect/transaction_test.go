package dialect_test

import (
	"context"
	"database/sql"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A transaction whose context never ends stands in for a frozen process: the client neither commits nor rolls back.
//
//   - https://www.postgresql.org/docs/current/runtime-config-client.html#GUC-IDLE-IN-TRANSACTION-SESSION-TIMEOUT
//   - https://dev.mysql.com/doc/refman/8.4/en/server-system-variables.html#sysvar_wait_timeout
func TestServerEndsIdleTransaction(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "tests that wait for the idle timeout")
	for _, name := range []string{"PostgreSQL", "MariaDB", "MySQL"} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			db := openLive(t, storetest.NewDatabase(t, name))
			db.exec("CREATE TABLE t (id INT PRIMARY KEY, n INT)", "INSERT INTO t VALUES (1, 0)")

			err := db.InTransaction(t.Context(), db.pool, func(frozen *sql.Tx) error {
				_, err := frozen.ExecContext(t.Context(), "UPDATE t SET n = n + 100")
				db.requireNoError(err)

				ctx, cancel := context.WithTimeout(t.Context(), dialect.IdleTimeout+time.Minute)
				defer cancel()
				_, err = db.pool.ExecContext(ctx, "UPDATE t SET n = n + 1")
				assert.NoError(t, err, "the application's update")
				return nil
			})

			assert.Error(t, err, "the commit after waking up")
			db.assertQuery("SELECT n FROM t", "1")
		})
	}
}

func TestLockTimeoutGrowsWithPlannedWait(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "MariaDB"))
	for _, c := range []struct {
		plannedWait time.Duration
		wantSeconds int
	}{
		{plannedWait: 0, wantSeconds: 3},
		{plannedWait: time.Second, wantSeconds: 3},
		{plannedWait: 4 * time.Second, wantSeconds: 12},
	} {
		t.Run(c.plannedWait.String(), func(t *testing.T) {
			var seconds int
			err := db.Beginner(db.pool, c.plannedWait).Run(t.Context(), nil, func(tx *sql.Tx) error {
				return tx.QueryRowContext(t.Context(), "SELECT @@innodb_lock_wait_timeout").Scan(&seconds)
			})

			assert.NoError(t, err)
			assert.Equal(t, seconds, c.wantSeconds)
		})
	}
}
