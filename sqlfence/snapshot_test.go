package sqlfence_test

import (
	"context"
	"database/sql"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// With this setting, the default since MariaDB 11.6, locking a row that has changed since the snapshot is error 1020:
// https://mariadb.com/docs/server/server-usage/storage-engines/innodb/innodb-system-variables#innodb_snapshot_isolation
func TestSnapshotConflictIsFencedOnlyByNewerClaim(t *testing.T) {
	t.Parallel()
	const (
		newerClaim  = "UPDATE lockkeeper_fence SET fence = 2, owner = 'new', epoch = epoch + 1"
		raisedEpoch = "UPDATE lockkeeper_fence SET epoch = epoch + 1"
		changedData = "UPDATE t SET v = 'theirs'"
	)
	for _, tt := range []struct {
		name       string
		concurrent []string // committed after the write has taken its snapshot
		wantFenced bool
		wantRows   string
	}{
		{name: "newer claim", concurrent: []string{newerClaim}, wantFenced: true, wantRows: "before"},
		{name: "same claim with a higher epoch", concurrent: []string{raisedEpoch}, wantRows: "before"},
		{name: "caller's statement", concurrent: []string{changedData}, wantRows: "theirs"},
		{name: "caller's statement after a newer claim", concurrent: []string{newerClaim, changedData}, wantRows: "theirs"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			database := storetest.NewDatabase(t, "MariaDB")
			other := database.Open(t)
			if _, err := other.ExecContext(t.Context(), "DO @@innodb_snapshot_isolation"); err != nil {
				t.Skip("the server lacks innodb_snapshot_isolation:", err)
			}
			database.Options = "innodb_snapshot_isolation=ON"
			db, fences := database.CreateLedger(t)
			db.SetMaxOpenConns(1) // the check must not need a second connection
			claim := storetest.RequireClaim(t, fences, storetest.NewHolder(1))
			require.NoError(t, claim.Write(t.Context(), insert("before")))

			err := claim.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
				require.NoError(t, tx.QueryRowContext(ctx, "SELECT v FROM t").Scan(new(string)))
				for _, statement := range tt.concurrent {
					storetest.Exec(t, other, statement)
				}
				_, err := tx.ExecContext(ctx, "UPDATE t SET v = 'ours'")
				return err
			})

			if tt.wantFenced {
				assert.ErrorIs(t, err, sqlfence.ErrFenced)
				assert.ErrorContains(t, err, "fence 2 (epoch 2)")
				assert.Equal(t, sqlerr.Code(err), "", "a caller that retries error 1020 must stop")
			} else {
				assert.NotErrorIs(t, err, sqlfence.ErrFenced)
				assert.Equal(t, sqlerr.Code(err), "1020", err)
			}
			assertRows(t, db, tt.wantRows)
		})
	}
}
