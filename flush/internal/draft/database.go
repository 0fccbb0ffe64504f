package draft

import (
	"context"
	"database/sql"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Database reads and caches table definitions. A nil Database has no tables. It is not safe for concurrent use.
type Database struct {
	Tables *dialect.DB // builds and runs the queries in this database's SQL dialect
	Pool   *sql.DB     // the connections that the queries use

	names  []string          // caches the result of listTables
	tables map[string]*table // caches the results of readTable
}

// readTable returns the definition of a table, or nil if there is no such table.
func (db *Database) readTable(ctx context.Context, name string) (*table, error) {
	if db == nil || name == "" {
		return nil, nil
	}
	if cached, ok := db.tables[name]; ok {
		return cached, nil
	}

	outline, err := db.Tables.ReadOutline(ctx, db.Pool, name)
	if err != nil {
		return nil, err
	}
	if outline == nil {
		return nil, nil
	}
	t := &table{
		db:      db,
		name:    name,
		words:   stems(withoutSchema(name)),
		columns: lists.Filter(outline.Columns, isApplicationColumn),
		primary: outline.Primary,
	}
	t.addUniqueIndex(outline.Primary)
	for _, index := range outline.Unique {
		t.addUniqueIndex(index)
	}

	if db.tables == nil {
		db.tables = make(map[string]*table)
	}
	db.tables[name] = t
	return t, nil
}

// withoutSchema turns public.posts into posts.
func withoutSchema(name string) string {
	if _, unqualified, ok := strings.Cut(name, "."); ok {
		return unqualified
	}
	return name
}

func isApplicationColumn(c tableColumn) bool { return c.Name != dialect.VersionColumn }

// addUniqueIndex records an index unless it has no columns, as when the table lacks a primary key.
func (t *table) addUniqueIndex(columns []string) {
	if len(columns) > 0 {
		t.indexes = append(t.indexes, columns)
	}
}

// listTables returns the names of the application's tables that a config file can refer to.
func (db *Database) listTables(ctx context.Context) ([]string, error) {
	if db == nil {
		return nil, nil
	}
	if db.names != nil {
		return db.names, nil
	}

	names, err := db.Tables.ListTables(ctx, db.Pool)
	db.names = lists.Filter(names, isMappableTable)
	return db.names, err
}

func isMappableTable(name string) bool {
	if strings.HasPrefix(name, "lockkeeper_") {
		return false
	}
	// In a config file, a name with a dot would be read as schema.table.
	return !strings.Contains(name, ".") && dialect.CheckTableName(name) == nil
}
