package dialect

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A Location is a flushstate.Location.
type Location struct {
	Name, ID, Schema, Server, Instance, Address, Lineage string
	Ancestors                                            []string
}

// ReadLocation asks the database where it is. former is the lineage of the job's last location.
func (db *DB) ReadLocation(ctx context.Context, q Queryer, former string) (Location, error) {
	p, err := db.server.readLocation(ctx, q, former)
	return p, describeFailure("ask the database for its server", err)
}

// ReadAges returns how many seconds ago each of some tables was made, if a dump of this database restores one table after the other.
func (db *DB) ReadAges(ctx context.Context, q Queryer, tables []string) (map[string]int64, error) {
	format := db.server.facts().agesQuery
	if format == "" || len(tables) == 0 {
		return nil, nil
	}
	return queryMap[string, int64](ctx, q, fmt.Sprintf(format, repeated("?", len(tables))), lists.Map(tables, func(name string) any { return name })...)
}
