package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// A reference is a foreign key of the table.
type reference struct {
	name                   string
	schema, parent         string // schema is "" if the name of the parent is enough to find it
	columns, parentColumns []string
}

// A foreignKey says how the parents of a table's rows are looked up.
type foreignKey struct {
	name          string
	parent        *Table // keyed by the referenced columns; nil if they can't be looked up
	columnIndexes []int  // the index of each referencing column in a row, or notMapped
}

// notMapped is the index of a column that the mapping doesn't write. It equals what slices.IndexFunc returns when it
// finds nothing.
const notMapped = -1

// isMapped reports whether the mapping writes every column of the foreign key. Otherwise, the Redis entry doesn't
// determine the parent, so a missing parent is a problem with the table and no reason to drop the entry.
func (k foreignKey) isMapped() bool { return !slices.Contains(k.columnIndexes, notMapped) }

// canLookUp reports whether the parent rows can be found by reading their table.
func (k foreignKey) canLookUp() bool { return k.parent != nil }

// foreignKeysOf returns the table's foreign keys, and caches them in its plan.
func (db *DB) foreignKeysOf(ctx context.Context, q Queryer, t *Table) ([]foreignKey, error) {
	p, err := db.currentPlan(ctx, q, t)
	if err != nil {
		return nil, err
	}
	if known := p.foreignKeys.Load(); known != nil {
		return *known, nil
	}
	references, err := p.readReferences(ctx, q)
	if err != nil {
		return nil, err
	}
	keys := lists.Map(references, p.foreignKeyOf)
	p.foreignKeys.Store(&keys)
	return keys, nil
}

// readReferences returns the foreign keys of the table.
func (info *tableInfo) readReferences(ctx context.Context, q Queryer) (found []reference, err error) {
	// The query returns one row for each column of a foreign key, and the rows of one foreign key are consecutive.
	text, args := info.server.referencesQuery(info)
	err = query(ctx, q, func(rows *sql.Rows) error {
		var ref reference
		var column, parentColumn string
		if err := rows.Scan(&ref.name, &column, &ref.schema, &ref.parent, &parentColumn); err != nil {
			return err
		}
		if len(found) == 0 || found[len(found)-1].name != ref.name {
			found = append(found, ref)
		}
		last := &found[len(found)-1]
		last.columns = append(last.columns, column)
		last.parentColumns = append(last.parentColumns, parentColumn)
		return nil
	}, text, args...)
	return found, err
}

// foreignKeyOf describes how to look up a reference. No lookup is possible if a column isn't mapped, or if the
// table references itself, since the parent may then be an earlier row of the same transaction.
func (p *plan) foreignKeyOf(ref reference) foreignKey {
	name := strings.TrimPrefix(ref.schema+"."+ref.parent, ".")
	columnIndexes := p.columnIndexesOf(ref)
	if slices.Contains(columnIndexes, notMapped) || p.table.HasName(name) {
		return foreignKey{name: ref.name, columnIndexes: columnIndexes}
	}
	// The parent table is never written. It is described as a Table only so that LookUp can read it.
	parent := &Table{Name: name, ParentWidth: len(columnIndexes), Write: Update, KeepsRows: true}
	for i, index := range columnIndexes {
		referencing := p.columns[index]
		parent.Key = append(parent.Key, Column{Name: ref.parentColumns[i], Type: referencing.Type, NotNull: true, StoredIn: referencing.StoredIn})
	}
	return foreignKey{name: ref.name, parent: parent, columnIndexes: columnIndexes}
}

// columnIndexesOf returns the index of each column of a foreign key in a row, or notMapped.
func (p *plan) columnIndexesOf(ref reference) []int {
	return lists.Map(ref.columns, func(name string) int {
		return slices.IndexFunc(p.columns, func(c Column) bool { return p.server.isSameColumn(c.Name, name) })
	})
}

// ViolatesMappedForeignKey reports whether an error comes from a foreign key whose columns are all mapped, rather than from
// another foreign key or a trigger.
func (db *DB) ViolatesMappedForeignKey(ctx context.Context, q Queryer, t *Table, rejection error) bool {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no entry is blamed
	return db.namesMappedKey(keys, rejection)
}

// namesMappedKey reports whether a violation concerns a foreign key whose columns are all mapped. If the database's
// errors don't name the constraint, that is only certain when every foreign key is mapped.
func (db *DB) namesMappedKey(keys []foreignKey, rejection error) bool {
	if db.server.facts().namesNoConstraint {
		hasUnmapped := slices.ContainsFunc(keys, func(k foreignKey) bool { return !k.isMapped() })
		return len(keys) > 0 && !hasUnmapped
	}
	return slices.ContainsFunc(keys, func(k foreignKey) bool { return k.isMapped() && errorContains(rejection, k.name) })
}

// ParentOf returns a row's values for the given columns of a parent table, or nil if no foreign key references
// exactly those columns.
func (db *DB) ParentOf(ctx context.Context, q Queryer, t *Table, row []any, parent string, columns []Column) []any {
	keys, _ := db.foreignKeysOf(ctx, q, t) // without them, no parent is known
	for _, key := range keys {
		if !key.canLookUp() || key.parent.Name != parent || len(key.columnIndexes) != len(columns) {
			continue
		}
		var values []any
		for _, wanted := range columns {
			i := slices.IndexFunc(key.parent.Key, func(c Column) bool {
				return db.server.isSameColumn(c.Name, wanted.Name) && c.Type.Kind == wanted.Type.Kind
			})
			if i >= 0 && hasValue(row[key.columnIndexes[i]]) {
				values = append(values, row[key.columnIndexes[i]])
			}
		}
		if len(values) == len(columns) {
			return values
		}
	}
	return nil
}

// valuesAt returns the values at the given indexes of a row.
func valuesAt(row []any, columnIndexes []int) []any {
	return lists.Map(columnIndexes, func(i int) any { return row[i] })
}
