package dialect

import (
	"context"
	"database/sql"
	"strings"
)

// postgresPublicAPIQuery selects a REVOKE for each of Lockkeeper's tables that this user owns and Supabase's API roles
// have a privilege on: https://supabase.com/docs/guides/database/postgres/roles
//
// Only 0.17 needs this: it spares a role that the SQL in $1 switches to, because that release writes the tables as that role.
const postgresPublicAPIQuery = postgresCalledSources + `SELECT format('REVOKE ALL ON %s FROM %s', t.oid::regclass, string_agg(r.rolname, ', '))
FROM pg_class AS t, pg_roles AS r
WHERE t.oid IN (to_regclass('lockkeeper_fence'), to_regclass('lockkeeper_taken'), to_regclass('lockkeeper_parked'))
  AND pg_has_role(t.relowner, 'USAGE') AND r.rolname IN ('anon', 'authenticated') AND r.oid <> t.relowner
  AND r.oid IN (SELECT grantee FROM aclexplode(t.relacl)
    UNION SELECT grantee FROM pg_attribute, aclexplode(attacl) WHERE attrelid = t.oid)
  AND NOT (SELECT ` + postgresSwitchesRole + ` AND bool_or(source ~* ('[[:<:]]' || r.rolname || '[[:>:]]')) FROM called)
GROUP BY t.oid ORDER BY t.oid`

func (postgres) hideFromPublicAPI(ctx context.Context, db *DB, pool *sql.DB, customSQL string) (revokes []string, err error) {
	err = db.WithSettings(ctx, pool, func(q Queryer) (err error) {
		revokes, err = queryColumn[string](ctx, q, postgresPublicAPIQuery, customSQL)
		if err != nil || len(revokes) == 0 {
			return err
		}

		// REVOKE doesn't lock the table, but it would wait for an uncommitted change to the table's definition.
		_, err = q.ExecContext(ctx, "SET LOCAL lock_timeout = 1; "+strings.Join(revokes, "; "))
		return err
	})
	return revokes, err
}
