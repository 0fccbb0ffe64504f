package dialect

import (
	"context"
	"database/sql"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/sql/publicapi"
)

// postgresSparedRolesQuery selects the roles of the public API that the SQL in $1 switches to. Only 0.17 needs this,
// because that release writes Lockkeeper's tables as that role.
const postgresSparedRolesQuery = postgresCalledSources + `SELECT r.rolname::text FROM pg_roles AS r
WHERE r.rolname IN (` + publicapi.Roles + `)
  AND (SELECT ` + postgresSwitchesRole + ` AND bool_or(source ~* ('[[:<:]]' || r.rolname || '[[:>:]]')) FROM called)`

func (postgres) hideFromPublicAPI(ctx context.Context, db *DB, pool *sql.DB, customSQL string) (revokes []string, err error) {
	err = db.InTransaction(ctx, pool, func(tx *sql.Tx) error {
		if err := db.ApplySettings(ctx, tx); err != nil {
			return err
		}
		spared, err := queryColumn[string](ctx, tx, postgresSparedRolesQuery, customSQL)
		if err != nil {
			return err
		}

		revocation := publicapi.Revocation{
			Tables:      []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"},
			Spared:      spared,
			LockTimeout: time.Millisecond,
		}
		revokes, err = revocation.Run(ctx, tx)
		return err
	})
	return revokes, err
}
