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

// checkAffinities returns an error for each column whose numeric affinity would alter the mapping's values, unless
// those values are checked one by one when they are written.
func checkAffinities(info *tableInfo) (errs []error) {
	for _, c := range slices.Concat(info.table.Key, info.table.Columns) {
		dbColumn := info.findColumn(c.Name)
		altersValues := dbColumn != nil && hasNumericAffinity(dbColumn.typ) && changesAsNumber(c.Type)
		if !altersValues || checksNumerals(info.table, c) {
			continue
		}
		errs = append(errs, fmt.Errorf("column %q of table %q has type %s, so SQLite would convert %s values to numbers: use a TEXT column, or map it as a numeric type of at most 15 digits",
			c.Name, info.table.Name, dbColumn.typ, c.Type))
	}
	return errs
}

// readCollatedIndexes reads the unique indexes, each of which can have collations of its own.
// The query returns one row per indexed column, with "" for an expression, and omits partial indexes.
func (s sqlite) readCollatedIndexes(ctx context.Context, q Queryer, info *tableInfo) error {
	ambiguous := make(map[string]error)     // why an index can treat different keys as equal
	primaryIndex := ""                      // the name of the primary key's index
	collations := make(map[string][]string) // by index name, one for each of its columns
	err := query(ctx, q, func(rows *sql.Rows) error {
		var index, column, collation, origin string
		if err := rows.Scan(&index, &column, &collation, &origin); err != nil {
			return err
		}
		isTextKey := slices.ContainsFunc(info.table.Key, func(c Column) bool {
			return c.Type.Kind == value.Text && s.isSameColumn(c.Name, column)
		})
		if isTextKey && !strings.EqualFold(collation, "BINARY") {
			ambiguous[index] = fmt.Errorf("key column %q of table %q is indexed with collation %s, which can treat different keys as equal: %s",
				column, info.table.Name, collation, dedicatedTableHint)
		}
		collations[index] = append(collations[index], collation)
		if origin == "pk" { // readColumns has already recorded its columns
			primaryIndex = index
			return nil
		}
		info.addIndexColumn(index, column, false)
		return nil
	}, `SELECT l.name, coalesce(x.name, ''), x.coll, l.origin FROM pragma_index_list(?) AS l, pragma_index_xinfo(l.name) AS x
WHERE l."unique" AND NOT l.partial AND x.key ORDER BY l.seq, x.seqno`, info.table.Name)
	if err != nil {
		return err
	}
	if info.table.KeepsRows { // deleting a Redis key deletes no rows, so different keys can safely share one
		indexes := slices.Concat(info.unique, []indexInfo{{name: primaryIndex, columns: info.primary}})
		useIndexCollations(info, indexes, collations)
		return nil
	}
	if ambiguous[primaryIndex] != nil {
		info.ambiguousIndexes = append(info.ambiguousIndexes, ambiguous[primaryIndex])
	}
	// ON CONFLICT needs an index that tells all keys apart.
	info.unique = slices.DeleteFunc(info.unique, func(index indexInfo) bool { return ambiguous[index.name] != nil })
	return nil
}

// useIndexCollations gives each key column the collation that it has in a unique index on the key, so that lookups
// compare keys the same way as that index.
func useIndexCollations(info *tableInfo, indexes []indexInfo, collations map[string][]string) {
	for _, index := range indexes {
		if !info.hasInKey(index.columns...) {
			continue
		}
		for i, collation := range collations[index.name] {
			info.findColumn(index.columns[i]).collation = collation
		}
	}
}
