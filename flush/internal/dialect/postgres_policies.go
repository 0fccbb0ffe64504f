package dialect

import (
	"context"
	"database/sql"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// postgresSecuredQuery selects those of the tables in $1 whose row-level security applies to this user, each with its
// remedy. It doesn't mention pg_policy in FROM, which a hardened server lets no ordinary role read.
const postgresSecuredQuery = `SELECT t, to_regclass(t)::text,
  format('CREATE POLICY %I ON %s TO %I USING (true);', 'for_' || current_user, to_regclass(t), current_user)
FROM unnest($1::text[]) AS t
WHERE row_security_active(to_regclass(t)) AND has_table_privilege('pg_catalog.pg_policy', 'SELECT')`

// postgresPoliciesQuery selects the policies of table $1 that apply to this user. Role 0 is PUBLIC. A custom
// setting that an earlier transaction has set with SET LOCAL is empty, rather than NULL.
const postgresPoliciesQuery = `SELECT quote_ident(polname),
  CASE polcmd WHEN 'r' THEN 'SELECT' WHEN 'a' THEN 'INSERT' WHEN 'w' THEN 'UPDATE' WHEN 'd' THEN 'DELETE' ELSE 'ALL' END,
  coalesce(pg_get_expr(polqual, polrelid), ''), polpermissive, 0 <> ALL (polroles),
  (SELECT coalesce(string_agg(m[1], ' '), '')
    FROM regexp_matches(pg_get_expr(polqual, polrelid), 'current_setting[(]''([^'']+)', 'g') AS m
    WHERE coalesce(current_setting(m[1], true), '') = '')
FROM pg_policy
WHERE polrelid = to_regclass($1::text)
  AND EXISTS (SELECT FROM unnest(polroles) AS r WHERE CASE WHEN r = 0 THEN true ELSE pg_has_role(r, 'USAGE') END)
ORDER BY polname`

// postgresHasRows tests whether table $1 or one of its partitions has rows, whatever the policies show. After a reset
// of the statistics, only its size tells.
const postgresHasRows = `EXISTS (
  SELECT FROM (SELECT to_regclass($1::text) UNION SELECT relid FROM pg_partition_tree(to_regclass($1::text))) AS r (id)
  WHERE pg_stat_get_live_tuples(id) > 0 OR (pg_relation_size(id) > 0 AND pg_stat_get_tuples_inserted(id) = 0))`

// postgresCalledSources defines the table "called". It has the SQL in $1, and the source of each user-defined function
// that this calls, directly or through others.
const postgresCalledSources = `WITH RECURSIVE called (source) AS (
  SELECT $1::text UNION SELECT pg_get_functiondef(p.oid)
  FROM called, regexp_matches(source, '([[:alnum:]_$]+)"?[[:space:]]*[(]', 'g') AS m, pg_proc AS p
  WHERE proname IN (m[1]::name, lower(m[1])::name) AND prokind IN ('f', 'p') AND pronamespace <> 'pg_catalog'::regnamespace)
`

// postgresSwitchesRole is an aggregate over "called" that looks for SET ROLE or set_config('role', ...).
const postgresSwitchesRole = `(bool_or(source ~* 'set[[:space:]]+((local|session)[[:space:]]+)?role')
    OR bool_or(source ~* 'set_config') AND bool_or(source ~* '''role'''))`

// postgresRoleSwitchQuery tests whether the SQL in $1 may switch to a role that can update table $2. Since PostgreSQL
// 16, a membership can forbid SET ROLE.
const postgresRoleSwitchQuery = postgresCalledSources + `SELECT ` + postgresSwitchesRole + `
  AND EXISTS (SELECT FROM pg_roles AS r, pg_class AS t WHERE t.oid = to_regclass($2::text)
    AND pg_has_role(session_user, r.oid, CASE WHEN current_setting('server_version_num')::int >= 160000 THEN 'SET' ELSE 'MEMBER' END)
    AND (rolsuper OR rolbypassrls OR pg_has_role(r.oid, relowner, 'USAGE') AND NOT relforcerowsecurity OR (
      SELECT bool_or(polcmd IN ('r', '*')) AND bool_or(polcmd IN ('w', '*')) FROM pg_policy, unnest(polroles) AS named
      WHERE polrelid = t.oid AND polpermissive AND polqual IS NOT NULL
        AND CASE WHEN named = 0 THEN true ELSE pg_has_role(r.oid, named, 'USAGE') END)))
FROM called`

func (s postgres) findSecured(ctx context.Context, q Queryer, quotedNames ...string) ([]securedTable, error) {
	if len(quotedNames) == 0 {
		return nil, nil
	}

	var secured []securedTable
	var t securedTable
	add := func() { secured = append(secured, t) }
	scan := scanEach(add, &t.quotedName, &t.canonicalName, &t.remedy)
	columns := []Column{{Type: value.Type{Kind: value.Text}}}
	names := lists.Map(quotedNames, func(name string) []any { return []any{name} })
	if err := queryArrays(ctx, q, scan, postgresSecuredQuery, columns, names); err != nil {
		return nil, err
	}

	for i := range secured {
		if err := s.readPolicies(ctx, q, &secured[i]); err != nil {
			return nil, err
		}
	}
	return secured, nil
}

func (postgres) readPolicies(ctx context.Context, q Queryer, t *securedTable) error {
	var p policy
	add := func() { t.policies = append(t.policies, p) }
	scan := scanEach(add, &p.quotedName, &p.command, &p.condition, &p.isPermissive, &p.namesUser, &p.unsetSettings)
	return query(ctx, q, scan, postgresPoliciesQuery, t.quotedName)
}

func (postgres) maySwitchRole(ctx context.Context, q Queryer, calls, quotedName string) (bool, error) {
	return queryValue[bool](ctx, q, postgresRoleSwitchQuery, calls, quotedName)
}

// searchRows runs in a savepoint. Rolling that back undoes the timeout, the row lock and any failure.
func (postgres) searchRows(
	ctx context.Context, tx *sql.Tx, quotedName string, lock rowLock,
) (found rowSearch, isComplete bool, err error) {
	begin := fmt.Sprintf("SAVEPOINT lockkeeper_search; SET LOCAL statement_timeout = %d", maxSearchTime.Milliseconds())
	if _, err := tx.ExecContext(ctx, begin); err != nil {
		return rowSearch{}, false, err
	}

	searchErr := query(ctx, tx, scanInto(&found.canRead), "SELECT EXISTS (SELECT FROM "+quotedName+")")
	switch {
	case searchErr != nil:
	case lock == noLock:
		searchErr = query(ctx, tx, scanInto(&found.hasRows), "SELECT "+postgresHasRows, quotedName)
	case found.canRead:
		// Any locking clause applies the UPDATE policies too. This one blocks no update of the application.
		searchErr = query(ctx, tx, scanInto(&found.canUpdate), "SELECT EXISTS (SELECT FROM "+quotedName+" FOR KEY SHARE)")
	}

	if _, err := tx.ExecContext(ctx, "ROLLBACK TO SAVEPOINT lockkeeper_search"); err != nil {
		return rowSearch{}, false, err
	}
	return found, searchErr == nil, nil
}
