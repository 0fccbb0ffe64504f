package sink_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// InnoDB resolves a deadlock by rolling back the smaller transaction, whose session then continues in autocommit mode:
// https://dev.mysql.com/doc/refman/8.4/en/innodb-error-handling.html
func TestFuncThatContinuesAfterDeadlockWritesEachEntryOnce(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct {
		name   string
		take   bool
		report func(err error) error
	}{
		{name: "takes and returns the errors", take: true, report: func(err error) error { return err }},
		{name: "takes and ignores the errors", take: true, report: func(error) error { return nil }},
		{name: "copies and ignores the errors", report: func(error) error { return nil }},
	} {
		t.Run(tt.name, func(t *testing.T) {
			flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE a (id INT PRIMARY KEY, n INT, edits INT)", "CREATE TABLE other (id INT PRIMARY KEY)",
					"INSERT INTO a VALUES (1, 0, 0), (2, 0, 0), (3, 0, 0)")

				// The application's larger transaction locks row 2 and then row 1, which the function holds.
				var application sync.WaitGroup
				defer application.Wait()
				deadlock := sync.OnceFunc(func() {
					tx := env.HoldLocks("UPDATE a SET edits = 1 WHERE id = 2")
					for id := range 100 {
						_, err := tx.Exec(fmt.Sprintf("INSERT INTO other VALUES (%d)", id))
						assert.NoError(t, err)
					}
					application.Go(func() {
						_, err := tx.Exec("UPDATE a SET edits = 1 WHERE id = 1")
						assert.NoError(t, err)
						assert.NoError(t, tx.Commit())
					})
				})

				var failures []error
				addLikes := func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
					var errs []error
					for _, e := range entries {
						if e.Values["id"] == int64(2) {
							deadlock()
						}
						if _, err := tx.ExecContext(ctx, "UPDATE a SET n = n + 1 WHERE id = ?", e.Values["id"]); err != nil {
							errs = append(errs, err)
						}
					}
					failures = append(failures, errs...)
					return tt.report(errors.Join(errs...))
				}
				env.EditMappings(flush.Mapping{
					Name: "likes", Keys: "likes", Source: flush.Streams, Take: tt.take, Repeatable: !tt.take,
					Values: flushtest.Columns("id int64 post"), Func: addLikes,
				})
				for id := 1; id <= 3; id++ {
					env.Do("XADD", "likes", "*", "post", id)
				}

				env.PassUntilFlushed(env.NewSession())

				require.ErrorContains(t, errors.Join(failures...), "Deadlock")
				env.AssertRows("SELECT n FROM a ORDER BY id", "1;1;1")
				env.AssertRows("SELECT @@autocommit", "1")
			})
		})
	}
}

// TRUNCATE commits the transaction, which must not count as a rollback:
// https://dev.mysql.com/doc/refman/8.4/en/implicit-commit.html
func TestFuncThatCommitsImplicitlyIsWritten(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE scratch (id INT PRIMARY KEY)")
		env.EditMappings(flush.Mapping{
			Name: "scores", Keys: "scores", Source: flush.Streams, Repeatable: true, Values: flushtest.Columns("n int64"),
			Func: func(ctx context.Context, tx *sql.Tx, _ []flush.Entry) error {
				if _, err := tx.ExecContext(ctx, "TRUNCATE scratch"); err != nil {
					return err
				}
				_, err := tx.ExecContext(ctx, "INSERT INTO scratch VALUES (1)")
				return err
			},
		})
		env.Do("XADD", "scores", "*", "n", 7)

		env.PassUntilFlushed(env.NewSession())

		env.AssertRows("SELECT id FROM scratch", "1")
	})
}
