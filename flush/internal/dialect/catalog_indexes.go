package dialect

import (
	"context"
	"database/sql"
)

// An indexInfo describes a unique index.
type indexInfo struct {
	name    string
	columns []string
}

// readIndexes loads the table's unique indexes, and any problems that make it unusable. Only the first call queries
// the database.
func (info *tableInfo) readIndexes(ctx context.Context, q Queryer) error {
	if info.indexesRead {
		return nil
	}
	info.indexesRead = true
	return info.server.readIndexes(ctx, q, info)
}

// scanIndexColumn scans a row of (index name, column, is primary key).
func (info *tableInfo) scanIndexColumn(rows *sql.Rows) error {
	var index, column string
	var primary bool
	if err := rows.Scan(&index, &column, &primary); err != nil {
		return err
	}
	info.addIndexColumn(index, column, primary)
	return nil
}

// addIndexColumn records one column of a unique index. The columns come index by index, in order.
func (info *tableInfo) addIndexColumn(index, column string, primary bool) {
	if primary {
		info.primary = append(info.primary, column)
		return
	}
	if n := len(info.unique); n == 0 || info.unique[n-1].name != index {
		info.unique = append(info.unique, indexInfo{name: index})
	}
	last := &info.unique[len(info.unique)-1]
	last.columns = append(last.columns, column)
}

// keyIndexColumns returns the columns of the longest unique index that has only columns of the key, or nil.
func (info *tableInfo) keyIndexColumns() []string {
	var longest []string
	if len(info.primary) > 0 && info.hasInKey(info.primary...) {
		longest = info.primary
	}
	for _, index := range info.unique {
		if len(index.columns) > len(longest) && info.hasInKey(index.columns...) {
			longest = index.columns
		}
	}
	return longest
}

// hasKeyIndex reports whether a unique index consists only of key columns.
func (info *tableInfo) hasKeyIndex() bool { return info.keyIndexColumns() != nil }
