package dialect

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An Outline describes an existing table that has no mapping yet.
type Outline struct {
	Columns []OutlineColumn
	Primary []string   // the columns of the primary key
	Unique  [][]string // the columns of each of the other unique indexes
}

// An OutlineColumn is a column of an Outline.
type OutlineColumn struct {
	Name       string
	Declared   string     // the type, as the database writes it
	Type       value.Type // the closest mapping type, or the zero Type if the column accepts any
	IsComputed bool       // it is a generated column, or GENERATED ALWAYS AS IDENTITY
	IsRequired bool       // each new row has to set it
	HasDefault bool       // the database fills it in a new row
}

// ListTables returns the names of the tables, without views.
func (db *DB) ListTables(ctx context.Context, q Queryer) ([]string, error) {
	names, err := queryColumn[string](ctx, q, db.server.facts().tablesQuery)
	return names, wrapError("list the tables", err)
}

// ReadOutline reads the catalog. It returns nil if there is no such table.
func (db *DB) ReadOutline(ctx context.Context, q Queryer, name string) (*Outline, error) {
	info := newTableInfo(db.server, &Table{Name: name})
	if err := db.server.readColumns(ctx, q, info); err != nil {
		return nil, fmt.Errorf("inspect table %q: %w", name, err)
	}
	if !info.exists() {
		if similar := db.server.findSimilarTable(ctx, q, name); similar != "" {
			return nil, fmt.Errorf("there is no table %q: did you mean %q? Names are case-sensitive", name, similar)
		}
		return nil, nil
	}
	if err := info.readIndexes(ctx, q); err != nil {
		return nil, fmt.Errorf("inspect table %q: %w", name, err)
	}
	return newOutline(info), nil
}

func newOutline(info *tableInfo) *Outline {
	outline := &Outline{Primary: info.primary}
	outline.Unique = lists.Map(info.unique, func(index indexInfo) []string { return index.columns })
	for _, c := range info.dbColumns {
		outline.Columns = append(outline.Columns, OutlineColumn{
			Name:       c.name,
			Declared:   c.typ,
			Type:       c.nearest,
			IsComputed: c.isComputed || c.isIdentity,
			IsRequired: c.isNotNull && !c.hasDefault,
			HasDefault: c.hasDefault,
		})
	}
	return outline
}
