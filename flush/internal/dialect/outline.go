package dialect

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// An Outline describes an existing table that has no mapping yet.
type Outline struct {
	Columns []OutlineColumn
	Primary []string   // the columns of the primary key
	Unique  [][]string // those of the other unique indexes
}

// An OutlineColumn is a column of an Outline.
type OutlineColumn struct {
	Name       string
	Declared   string     // the type, as the database writes it
	Type       value.Type // the nearest type of a mapping; the zero Type if the column takes any
	IsComputed bool       // the database alone sets it
}

// ReadOutline reads the catalog. It returns nil if there is no such table.
func (db *DB) ReadOutline(ctx context.Context, q Queryer, name string) (*Outline, error) {
	p, f := newPlan(&Table{Name: name}, db.server, nil), &found{}
	var err error
	if f.columns, err = db.server.columns(ctx, q, p); err == nil && len(f.columns) > 0 {
		err = db.inspectOnce(ctx, q, p, f)
	}
	if err != nil {
		return nil, fmt.Errorf("look at the table %q: %w", name, err)
	}
	if len(f.columns) == 0 {
		if other := alike(ctx, db.server, q, p); other != "" {
			return nil, fmt.Errorf("there is no table %q, but %q: write the name as the database has it", name, other)
		}
		return nil, nil
	}
	o := &Outline{Primary: f.primary}
	for _, index := range f.unique {
		o.Unique = append(o.Unique, index.columns)
	}
	for _, c := range f.columns {
		o.Columns = append(o.Columns, OutlineColumn{c.name, c.typ, db.nearestType(&c), c.computed || c.identity})
	}
	return o, nil
}

// kindsOfDeclared has the declared types of all databases that are neither texts nor in integerBits.
var kindsOfDeclared = map[string]value.Kind{
	"int2": value.Int64, "int4": value.Int64, "int8": value.Int64, "unsigned": value.Int64, "year": value.Int64, "bit": value.Int64,
	"numeric": value.Decimal, "decimal": value.Decimal, "money": value.Decimal,
	"real": value.Float64, "float": value.Float64, "double": value.Float64,
	"bool": value.Bool, "boolean": value.Bool,
	"timestamp": value.Timestamp, "timestamptz": value.Timestamp, "datetime": value.Timestamp, "date": value.Date,
	"uuid": value.UUID, "json": value.JSON, "jsonb": value.JSON,
	"bytea": value.Bytes, "binary": value.Bytes, "varbinary": value.Bytes,
	"tinyblob": value.Bytes, "blob": value.Bytes, "mediumblob": value.Bytes, "longblob": value.Bytes,
}

func (db *DB) nearestType(c *foundColumn) value.Type {
	typ := strings.ToLower(c.typ)
	if c.full != "" { // the type behind a domain of PostgreSQL
		typ = c.full
	}
	base, size, scale := declared(typ)
	kind, isKnown := kindsOfDeclared[base]
	isSQLite := db.server == (sqlite{})
	switch {
	case c.full != "" && naturalType(c.base) == "text":
		kind = value.Text
	case integerBits[base] > 0:
		kind = value.Int64
	case kind == value.Decimal:
		exact := value.Type{Kind: kind, Precision: min(size, value.MaxPrecision), Scale: scale}
		if exact.Check() == nil && !(isSQLite && changesAsNumber(exact)) {
			return exact
		}
		kind = value.Float64
	case isKnown:
	case isSQLite && (typ == "" || typ == "any" || numeric(typ)):
		return value.Type{}
	default:
		kind = value.Text
	}
	return value.Type{Kind: kind}
}
