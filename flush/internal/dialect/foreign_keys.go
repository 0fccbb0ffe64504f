package dialect

import (
	"context"
	"database/sql"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// In this file, a parent is the row that a foreign key references: if orders.user_id references users.id, an order's
// parent is its user. A column is mapped if the mapping writes it.

// A reference is a foreign key as the catalog describes it.
type reference struct {
	name    string
	columns []string

	schema        string   // the parent table's schema, or "" if its name is enough to find it
	parent        string   // the parent table's name
	parentColumns []string // columns[i] refers to parentColumns[i]
}

// A foreignKey is a reference resolved against a mapping. It says how to look up the parent of a row.
type foreignKey struct {
	name          string
	parent        *Table // keyed by the referenced columns; nil if they can't be looked up
	columnIndexes []int  // the index of each referencing column in a row, or notMapped
}

// notMapped is the index of a column that the mapping doesn't write.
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

		isFirstColumn := len(found) == 0 || found[len(found)-1].name != ref.name
		if isFirstColumn {
			found = append(found, ref)
		}
		last := &found[len(found)-1]
		last.columns = append(last.columns, column)
		last.parentColumns = append(last.parentColumns, parentColumn)
		return nil
	}, text, args...)
	return found, err
}

// foreignKeyOf resolves a reference against the mapping's columns.
func (p *plan) foreignKeyOf(ref reference) foreignKey {
	key := foreignKey{name: ref.name, columnIndexes: p.columnIndexesOf(ref)}
	parentName := strings.TrimPrefix(ref.schema+"."+ref.parent, ".")

	// If the table references itself, a lookup would miss a parent that is an earlier row of the same transaction.
	referencesItself := p.table.HasName(parentName)
	if key.isMapped() && !referencesItself {
		key.parent = p.lookupTableFor(parentName, ref.parentColumns, key.columnIndexes)
	}
	return key
}

// lookupTableFor describes a parent table so that LookUp can read it. The table is never written. Each key column
// gets the type of the mapped column that references it.
func (p *plan) lookupTableFor(parentName string, parentColumns []string, columnIndexes []int) *Table {
	parent := &Table{
		Name:        parentName,
		ParentWidth: len(columnIndexes),
		Write:       Update,
		KeepsRows:   true,
	}
	for n, i := range columnIndexes {
		parent.Key = append(parent.Key, Column{
			Name:     parentColumns[n],
			Type:     p.columns[i].Type,
			NotNull:  true,
			StoredIn: p.columns[i].StoredIn,
		})
	}
	return parent
}

// columnIndexesOf returns the index of each column of a foreign key in a row, or notMapped.
func (p *plan) columnIndexesOf(ref reference) []int {
	return lists.Map(ref.columns, p.mappedIndexOf)
}

func (p *plan) mappedIndexOf(name string) int {
	for i := range p.columns {
		if p.server.isSameColumn(p.columns[i].Name, name) {
			return i
		}
	}
	return notMapped
}

// ViolatesMappedForeignKey reports whether an error comes from a foreign key whose columns are all mapped,
// rather than from another foreign key or a trigger.
func (db *DB) ViolatesMappedForeignKey(ctx context.Context, q Queryer, t *Table, rejection error) bool {
	keys, err := db.foreignKeysOf(ctx, q, t)
	if err != nil {
		return false // without the foreign keys, the error can't be attributed to one
	}
	return db.namesMappedKey(keys, rejection)
}

// namesMappedKey reports whether a violation concerns a foreign key whose columns are all mapped. If the database's
// errors don't name the constraint, that is only certain when every foreign key is mapped.
func (db *DB) namesMappedKey(keys []foreignKey, rejection error) bool {
	if db.server.facts().namesNoConstraint {
		for _, key := range keys {
			if !key.isMapped() {
				return false
			}
		}
		return len(keys) > 0
	}

	for _, key := range keys {
		if key.isMapped() && errorContains(rejection, key.name) {
			return true
		}
	}
	return false
}

// ParentOf returns the key of a row's parent. Given an order, the table users and its column id, that is the order's
// user_id. It returns nil if no foreign key references exactly those columns.
func (db *DB) ParentOf(ctx context.Context, q Queryer, t *Table, row []any, parent string, columns []Column) []any {
	keys, err := db.foreignKeysOf(ctx, q, t)
	if err != nil {
		return nil
	}
	for _, key := range keys {
		if !key.canLookUp() || key.parent.Name != parent {
			continue
		}
		if values, ok := db.referencedValues(key, row, columns); ok {
			return values
		}
	}
	return nil
}

// referencedValues returns the values with which row refers to parentColumns, in their order. It fails if the
// foreign key references other columns, or if a value is NULL or absent.
func (db *DB) referencedValues(key foreignKey, row []any, parentColumns []Column) (values []any, ok bool) {
	if len(key.columnIndexes) != len(parentColumns) {
		return nil, false
	}
	for _, parentColumn := range parentColumns {
		i, found := db.referencingIndex(key, parentColumn)
		if !found || !hasValue(row[i]) {
			return nil, false
		}
		values = append(values, row[i])
	}
	return values, true
}

// referencingIndex returns the index of the column that references parentColumn, such as user_id for users.id. Both
// must have the same kind of type, because the caller uses the user_id as an id.
func (db *DB) referencingIndex(key foreignKey, parentColumn Column) (i int, found bool) {
	for n, c := range key.parent.Key {
		if db.server.isSameColumn(c.Name, parentColumn.Name) && c.Type.Kind == parentColumn.Type.Kind {
			return key.columnIndexes[n], true
		}
	}
	return 0, false
}

// valuesAt returns the values at the given indexes of a row.
func valuesAt(row []any, columnIndexes []int) []any {
	return lists.Map(columnIndexes, func(i int) any { return row[i] })
}
