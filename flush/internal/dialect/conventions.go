package dialect

import (
	"context"
	"fmt"
)

// Conventions supplement an Outline with the facts that determine which settings a new mapping needs.
type Conventions struct {
	ForeignKeys []string // the columns that belong to a foreign key
}

// ReadConventions reads the catalog.
func (db *DB) ReadConventions(ctx context.Context, q Queryer, name string) (Conventions, error) {
	references, err := newTableInfo(db.server, &Table{Name: name}).readReferences(ctx, q)
	if err != nil {
		return Conventions{}, fmt.Errorf("inspect table %q: %w", name, err)
	}
	var found Conventions
	for _, ref := range references {
		found.ForeignKeys = append(found.ForeignKeys, ref.columns...)
	}
	return found, nil
}
