package dialect

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
)

// FindMissingGrants returns a GRANT statement for each table, schema and sequence on which the user lacks a privilege.
// It checks the mapped tables, lockkeeper_fence and, if takes is set, the tables for take mappings. It omits what it
// can't check.
//
// MySQL denies access to a table whether or not it exists, so a statement may have to wait for the migration.
func (db *DB) FindMissingGrants(
	ctx context.Context, q Queryer, mapped []*Table, takes bool, code func(error) string,
) (grants []string) {
	granteeQuery := db.server.facts().granteeQuery
	if granteeQuery == "" {
		return nil
	}
	users, err := queryColumn[string](ctx, q, granteeQuery)
	if err != nil || len(users) == 0 {
		return nil
	}

	addIfDenied := func(probeErr error, table string, privileges ...string) {
		grant := fmt.Sprintf("GRANT %s ON %s TO %s;", commaList(privileges), table, users[0])
		if probeErr != nil && db.LacksPrivilege(code(probeErr)) && !slices.Contains(grants, grant) {
			grants = append(grants, grant)
		}
	}

	for _, t := range db.ownTables(takes) {
		addIfDenied(t.probe(ctx, q), t.name, "SELECT", "INSERT", t.privilege)
	}
	for _, t := range mapped {
		name := newTableInfo(db.server, t).quotedName
		addIfDenied(db.probeAccess(ctx, q, t, name), name, t.requiredPrivileges()...)
		for _, grant := range db.findUsageGrants(ctx, q, t) {
			if !slices.Contains(grants, grant) {
				grants = append(grants, grant)
			}
		}
	}
	return grants
}

// findUsageGrants returns the missing grants on a table's schema, and on the sequences that fill the unmapped columns of
// its new rows.
func (db *DB) findUsageGrants(ctx context.Context, q Queryer, t *Table) (grants []string) {
	text := db.server.facts().usageGrantsQuery
	if text == "" {
		return nil
	}

	name := splitTableName(t.Name)
	info := newTableInfo(db.server, t)
	var column, grant string
	addIfNeeded := func() {
		usesDefault := t.Write != Update && !info.hasInKey(column) && !info.hasColumn(t.Columns, column)
		if column == "" || usesDefault {
			grants = append(grants, grant)
		}
	}
	if err := query(ctx, q, scanEach(addIfNeeded, &column, &grant), text, name.Schema, name.Name); err != nil {
		return nil
	}
	return grants
}

// probeAccess returns the first error that a worker would get from a mapped table.
func (db *DB) probeAccess(ctx context.Context, q Queryer, t *Table, quotedName string) error {
	err := db.Probe(ctx, q, t)
	if errors.Is(err, ErrNoTable) { // MySQL's catalog hides a table on which the user has no privileges
		return query(ctx, q, ignoreRow, "SELECT 1 FROM "+quotedName+" WHERE 1 = 0")
	}
	if err != nil {
		return err
	}
	return db.ProbeWrite(ctx, q, t)
}

// RestoreRole switches back to the role that the transaction had when it first called LimitWaits.
func (db *DB) RestoreRole(ctx context.Context, tx *sql.Tx) error {
	return wrapError("restore the session's role", execOptional(ctx, tx, db.server.facts().restoreRoleSQL))
}

// HideFromPublicAPI revokes the privileges of Supabase's API roles on Lockkeeper's own tables, and returns the statements
// that this takes. It skips the tables that this user doesn't own. customSQL has the job's statements.
func (db *DB) HideFromPublicAPI(ctx context.Context, pool *sql.DB, customSQL string) (revokes []string, err error) {
	return db.server.hideFromPublicAPI(ctx, db, pool, customSQL)
}
