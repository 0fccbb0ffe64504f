package dialect

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Location identifies a database, its server and its replication history, so that a job can tell its own database
// from a clone. The fields must match flushstate.Location.
type Location struct {
	Name     string // the name of the database on its server
	ID       string // identifies the database on its server, even if it is renamed
	Schema   string // the schema that has Lockkeeper's own tables
	Server   string // identifies the server across restarts
	Instance string // differs between any two servers that run at the same time
	Address  string // the address at which a worker reaches the server, if known

	Lineage   string   // the server's name in replication
	Ancestors []string // the lineages of the servers that this one may have replaced
}

// ReadLocation identifies the database and its server. former is the lineage of the job's previous location.
func (db *DB) ReadLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	location, err := db.server.readLocation(ctx, q, former)
	return location, wrapError("identify the database server", err)
}

// ReadAges returns the seconds since each table was created, which reveal a table that was re-created from a
// dump. It returns nil unless the database's dumps restore one table at a time.
func (db *DB) ReadAges(ctx context.Context, q Queryer, tables []string) (map[string]int64, error) {
	format := db.server.facts().agesQuery
	if format == "" || len(tables) == 0 {
		return nil, nil
	}
	text := fmt.Sprintf(format, repeated("?", len(tables)))
	args := lists.Map(tables, func(name string) any { return name })
	return queryMap[string, int64](ctx, q, text, args...)
}
