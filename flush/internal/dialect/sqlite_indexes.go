package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// readIndexes loads the unique indexes, and records the problems that make the table unusable.
func (s sqlite) readIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	info.problems = append(info.problems, checkAffinities(info)...)
	return s.readCollatedIndexes(ctx, q, info)
}

// checkAffinities returns an error for each column that would silently convert the mapping's values to numbers. An
// INTEGER column stores the text 007 as 7, for example.
func checkAffinities(info *tableInfo) (errs []error) {
	for _, c := range slices.Concat(info.table.Key, info.table.Columns) {
		dbColumn := info.findColumn(c.Name)
		if dbColumn == nil {
			continue
		}
		if allowsTextInNumericColumn(info.table, c) {
			continue // each value is checked when it is written
		}
		if hasNumericAffinity(dbColumn.typ) && changesAsNumber(c.Type) {
			errs = append(errs, fmt.Errorf("column %q of table %q has type %s, "+
				"so SQLite would convert %s values to numbers: "+
				"use a TEXT column, or map it as a numeric type of at most 15 digits",
				c.Name, info.table.Name, dbColumn.typ, c.Type))
		}
	}
	return errs
}

// uniqueIndexColumnsQuery selects (index, column, collation, origin) for each column of each unique index, except
// partial indexes. The column is "" for an expression, and the origin is "pk" for the primary key's index.
const uniqueIndexColumnsQuery = "SELECT l.name, coalesce(x.name, ''), x.coll, l.origin " +
	"FROM pragma_index_list(?) AS l, pragma_index_xinfo(l.name) AS x\n" +
	`WHERE l."unique" AND NOT l.partial AND x.key ORDER BY l.seq, x.seqno`

// readCollatedIndexes reads the unique indexes into info. Each index can have collations of its own, such as NOCASE,
// under which Ann and ann are the same key.
func (s sqlite) readCollatedIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	indexes := &collatedIndexes{
		server:     s,
		info:       info,
		collations: make(map[string][]string),
		ambiguous:  make(map[string]error),
	}
	if err := query(ctx, q, indexes.addColumn, uniqueIndexColumnsQuery, info.table.Name); err != nil {
		return err
	}

	// With a NOCASE index, the Redis keys user:Ann and user:ann share a row. That is safe only if deleting a Redis
	// key deletes no rows (KeepsRows). Otherwise, deleting one of them would remove the other's data.
	if info.table.KeepsRows {
		indexes.applyToKeyColumns()
	} else {
		indexes.rejectAmbiguous()
	}
	return nil
}

// collatedIndexes collects the collations of a table's unique indexes. Its maps are keyed by index name.
type collatedIndexes struct {
	server sqlite
	info   *tableInfo

	primaryIndex string              // the name of the primary key's index, if it has one
	collations   map[string][]string // one collation for each column of the index
	ambiguous    map[string]error    // why the index can treat different keys as equal
}

// addColumn records one row of uniqueIndexColumnsQuery.
func (c *collatedIndexes) addColumn(rows *sql.Rows) error {
	var index, column, collation, origin string
	if err := rows.Scan(&index, &column, &collation, &origin); err != nil {
		return err
	}

	c.collations[index] = append(c.collations[index], collation)
	if c.isTextKey(column) && !strings.EqualFold(collation, "BINARY") {
		c.ambiguous[index] = fmt.Errorf(
			"key column %q of table %q is indexed with collation %s, which can treat different keys as equal: %s",
			column, c.info.table.Name, collation, dedicatedTableHint)
	}

	// readColumns has already recorded the columns of the primary key.
	isPrimary := origin == "pk"
	if isPrimary {
		c.primaryIndex = index
		return nil
	}
	c.info.addIndexColumn(index, column, isPrimary)
	return nil
}

// isTextKey reports whether a column is in the mapping's key, with the type text.
func (c *collatedIndexes) isTextKey(column string) bool {
	for _, key := range c.info.table.Key {
		if key.Type.Kind == value.Text && c.server.isSameColumn(key.Name, column) {
			return true
		}
	}
	return false
}

// applyToKeyColumns gives each key column the collation that it has in a unique index on the key, so that lookups
// compare keys the same way as that index.
func (c *collatedIndexes) applyToKeyColumns() {
	primary := indexInfo{name: c.primaryIndex, columns: c.info.primary}
	indexes := append(slices.Clone(c.info.unique), primary)

	for _, index := range indexes {
		hasOnlyKeyColumns := c.info.hasInKey(index.columns...)
		if !hasOnlyKeyColumns {
			continue
		}
		for i, collation := range c.collations[index.name] {
			c.info.findColumn(index.columns[i]).collation = collation
		}
	}
}

// rejectAmbiguous records an error for an ambiguous primary key. It removes other ambiguous indexes from
// info.unique, because ON CONFLICT needs an index that tells all keys apart.
func (c *collatedIndexes) rejectAmbiguous() {
	if err := c.ambiguous[c.primaryIndex]; err != nil {
		c.info.ambiguousIndexes = append(c.info.ambiguousIndexes, err)
	}
	c.info.unique = slices.DeleteFunc(c.info.unique, func(index indexInfo) bool {
		return c.ambiguous[index.name] != nil
	})
}
