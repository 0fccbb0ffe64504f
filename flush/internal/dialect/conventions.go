package dialect

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// Conventions supplement an Outline with the facts that determine which settings a new mapping needs.
type Conventions struct {
	ForeignKeys []string // the columns that belong to a foreign key
	LocalZone   string   // the database's time zone, or "" for UTC

	info *tableInfo
}

// ReadConventions reads the catalog. The table needn't exist.
func (db *DB) ReadConventions(ctx context.Context, q Queryer, name string) (Conventions, error) {
	info := newTableInfo(db.server, &Table{Name: name, KeepsRows: true, Write: Insert})
	var references []reference
	err := db.WithSettings(ctx, q, func(q Queryer) (err error) {
		if err := info.readCatalog(ctx, q); err != nil {
			return err
		}
		if !info.exists() {
			return info.readLocalZone(ctx, q)
		}
		references, err = info.readReferences(ctx, q)
		return err
	})
	if err != nil {
		return Conventions{}, fmt.Errorf("inspect table %q: %w", name, err)
	}

	found := Conventions{LocalZone: info.localZone.name, info: info}
	for _, ref := range references {
		found.ForeignKeys = append(found.ForeignKeys, ref.columns...)
	}
	return found, nil
}

// NeedsStoredIn reports whether a mapping that writes timestamps to the column has to name their time zone.
func (c Conventions) NeedsStoredIn(column string) bool {
	if c.LocalZone == "" {
		return false
	}
	if !c.info.exists() {
		return c.info.server.facts().createsZonelessTimes
	}
	p := newPlan(c.info, []Column{{Name: column, Type: value.Type{Kind: value.Timestamp}}})
	return p.storesUTCByDefault(0)
}
