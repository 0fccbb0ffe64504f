package dialect

import (
	"context"
	"database/sql"
	"regexp"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

var (
	// insertTarget matches the table in INSERT INTO t, REPLACE INTO t and MERGE INTO t. Its parts may be quoted.
	insertTarget = regexp.MustCompile(`(?i)\bINTO\b\s*((?:[\pL\d_$.]|"[^"]+"|\x60[^\x60]+\x60|\[[^\]]+\])+)`)
	unquoter     = strings.NewReplacer(`"`, "", "`", "", "[", "", "]", "")
)

// InsertTargets returns the tables into which SQL text appears to insert. It doesn't look inside called functions.
func InsertTargets(text string) (tables []string) {
	for _, match := range insertTarget.FindAllStringSubmatch(text, -1) {
		tables = append(tables, unquoter.Replace(match[1]))
	}
	return tables
}

// WriteTargets describes where the writes to a table end up. A name has no schema if it is found without one.
type WriteTargets struct {
	Tables    []string // the table itself, and the partitioned tables that contain it
	Triggered []string // the tables into which its visible triggers appear to insert
	IsView    bool     // the writes go to unknown tables
}

// ReadWriteTargets reads the targets of any table, whose name may be spelled as in a statement. It takes no lock on
// that table, so it doesn't wait for a migration.
func (db *DB) ReadWriteTargets(ctx context.Context, q Queryer, table string) (WriteTargets, error) {
	var defaultSchemas, triggered []string
	tables := []string{table}
	isView := false
	scan := func(rows *sql.Rows) error {
		var kind, detail string
		if err := rows.Scan(&kind, &detail); err != nil {
			return err
		}
		switch kind {
		case "schema":
			defaultSchemas = append(defaultSchemas, strings.ToLower(detail))
		case "table":
			tables = append(tables, detail)
		case "view":
			isView = true
		case "trigger":
			triggered = append(triggered, InsertTargets(detail)...)
		}
		return nil
	}
	text, args := db.server.writeTargetsQuery(newTableInfo(db.server, &Table{Name: table}))
	if err := query(ctx, q, scan, text, args...); err != nil {
		return WriteTargets{Tables: []string{withoutSchema(table)}}, db.ignoreIfPermanent(err)
	}

	trimDefaultSchema := func(name string) string {
		if schema, _, _ := strings.Cut(name, "."); slices.Contains(defaultSchemas, strings.ToLower(schema)) {
			return withoutSchema(name)
		}
		return name
	}
	return WriteTargets{
		Tables:    lists.Map(tables, trimDefaultSchema),
		Triggered: lists.Map(triggered, trimDefaultSchema),
		IsView:    isView,
	}, nil
}
