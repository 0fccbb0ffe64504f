package draft

import (
	"context"
	"database/sql"
	"slices"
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

// readTable returns nil if there is no such table.
func (db *Database) readTable(ctx context.Context, name string) (*table, error) {
	if db == nil || name == "" {
		return nil, nil
	}
	if t, isKnown := db.tables[name]; isKnown {
		return t, nil
	}
	outline, err := db.Tables.ReadOutline(ctx, db.Pool, name)
	if err != nil {
		return nil, err
	}
	if outline == nil {
		return nil, nil
	}
	unqualified := name[strings.Index(name, ".")+1:]
	t := &table{db: db, name: name, words: stems(unqualified), primary: outline.Primary}
	t.columns = lists.Filter(outline.Columns, func(c tableColumn) bool { return c.Name != dialect.VersionColumn })
	t.indexes = lists.Filter(slices.Concat([][]string{outline.Primary}, outline.Unique), func(index []string) bool { return len(index) > 0 })
	if db.tables == nil {
		db.tables = make(map[string]*table)
	}
	db.tables[name] = t
	return t, nil
}

// listTables returns the names of the application's tables that a config file can refer to. That excludes a name with a
// dot, which would be read as schema.table.
func (db *Database) listTables(ctx context.Context) ([]string, error) {
	switch {
	case db == nil:
		return nil, nil
	case db.names != nil:
		return db.names, nil
	}
	names, err := db.Tables.ListTables(ctx, db.Pool)
	db.names = slices.DeleteFunc(names, func(name string) bool {
		return strings.HasPrefix(name, "lockkeeper_") || strings.Contains(name, ".") || dialect.CheckTableName(name) != nil
	})
	return db.names, err
}
