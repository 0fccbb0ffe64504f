package dialect

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Location identifies a database, its server and its replication history, so that a job can tell its own database
// from a clone. The fields must match flushstate.Location, which documents them.
type Location struct {
	Name, ID, Schema, Server, Instance, Address, Lineage string
	Ancestors                                            []string
}

// ReadLocation identifies the database and its server. former is the lineage of the job's previous location.
func (db *DB) ReadLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	location, err := db.server.readLocation(ctx, q, former)
	return location, wrapError("identify the database server", err)
}

// ReadAges returns the age of each table in seconds. It returns nil unless the database's dumps restore one table
// at a time.
func (db *DB) ReadAges(ctx context.Context, q Queryer, tables []string) (map[string]int64, error) {
	format := db.server.facts().agesQuery
	if format == "" || len(tables) == 0 {
		return nil, nil
	}
	text := fmt.Sprintf(format, repeated("?", len(tables)))
	args := lists.Map(tables, func(name string) any { return name })
	return queryMap[string, int64](ctx, q, text, args...)
}
