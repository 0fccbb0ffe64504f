package publicapi

import (
	"context"
	"database/sql"
	"fmt"
	"strings"
	"time"
)

// Roles lists the roles of the API as SQL literals.
const Roles = "'anon', 'authenticated'"

// revokesQuery selects a REVOKE for each table in $1 that this user owns and a role of the API has a privilege on. It
// spares the roles in $2.
const revokesQuery = `SELECT format('REVOKE ALL ON %s FROM %s', t.oid::regclass, string_agg(r.rolname, ', '))
FROM pg_class AS t, pg_roles AS r
WHERE t.oid IN (SELECT to_regclass(name) FROM unnest(string_to_array($1::text, ',')) AS name)
  AND pg_has_role(t.relowner, 'USAGE') AND r.rolname IN (` + Roles + `) AND r.oid <> t.relowner
  AND r.oid IN (SELECT grantee FROM aclexplode(t.relacl)
    UNION SELECT grantee FROM pg_attribute, aclexplode(attacl) WHERE attrelid = t.oid)
  AND r.rolname::text <> ALL (string_to_array($2::text, ','))
GROUP BY t.oid ORDER BY t.oid`

// A Revocation says which privileges to revoke.
type Revocation struct {
	Tables []string // those that don't exist or that the user doesn't own are skipped
	Spared []string // roles that keep their privileges

	// REVOKE doesn't lock a table, but it waits for an uncommitted change to the table's definition or privileges.
	LockTimeout time.Duration
}

// Run revokes the privileges in tx. It returns the statements that this takes, even if they have failed, as they do when
// another session revokes the same privileges concurrently.
func (r Revocation) Run(ctx context.Context, tx *sql.Tx) (revokes []string, err error) {
	revokes, err = r.findRevokes(ctx, tx)
	if err != nil || len(revokes) == 0 {
		return nil, err
	}

	text := fmt.Sprintf("SET LOCAL lock_timeout = %d; %s", r.LockTimeout.Milliseconds(), strings.Join(revokes, "; "))
	_, err = tx.ExecContext(ctx, text)
	return revokes, err
}

func (r Revocation) findRevokes(ctx context.Context, tx *sql.Tx) (revokes []string, err error) {
	rows, err := tx.QueryContext(ctx, revokesQuery, strings.Join(r.Tables, ","), strings.Join(r.Spared, ","))
	if err != nil {
		return nil, err
	}
	defer rows.Close()

	for rows.Next() {
		var revoke string
		if err := rows.Scan(&revoke); err != nil {
			return nil, err
		}
		revokes = append(revokes, revoke)
	}
	return revokes, rows.Err()
}
