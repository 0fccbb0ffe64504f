package sqlopen

import (
	"context"
	"database/sql"

	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Publications describes the logical replication that a new table joins automatically.
type Publications struct {
	Names  string // the publications FOR ALL TABLES or for the current schema, separated by commas
	Tables int    // the number of tables that the database has
}

// ReadPublications returns the zero value unless the database is PostgreSQL and lets this user read its catalog. It
// avoids the view pg_publication_tables, which waits for locked tables.
func (d Database) ReadPublications(ctx context.Context, db *sql.DB) Publications {
	if d.kind != sqlfence.Postgres {
		return Publications{}
	}

	const (
		forAllTables = `SELECT coalesce(string_agg(pubname, ', ' ORDER BY pubname), ''),
  (SELECT count(*) FROM pg_class WHERE relkind = 'r' AND relpersistence = 'p')
FROM pg_publication WHERE puballtables`
		orForSchema = ` OR oid IN (SELECT pnpubid FROM pg_publication_namespace
  WHERE pnnspid = to_regnamespace(quote_ident(current_schema())))` // since PostgreSQL 15
	)
	for _, query := range []string{forAllTables + orForSchema, forAllTables} {
		var found Publications
		if err := db.QueryRowContext(ctx, query).Scan(&found.Names, &found.Tables); err == nil {
			return found
		}
	}

	return Publications{}
}
