package dialect

import (
	"context"
	"fmt"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
)

// CheckNullParameter returns an error if the statements clear a column on any database when a parameter is NULL. param
// is an index in names, which lists all parameters.
func CheckNullParameter(texts, names []string, param int) error {
	for _, stmt := range parseInLikeliestSyntax(texts, names) {
		if cleared := stmt.FindClearedColumns(param, nil); len(cleared) > 0 {
			return clearedColumnError(names[param], cleared[0])
		}
	}
	return nil
}

// FindAccumulated reports for each parameter in names whether a statement combines it with a stored value that a NULL
// would clear.
func FindAccumulated(texts, names []string) []bool {
	accumulated := make([]bool, len(names))
	for _, stmt := range parseInLikeliestSyntax(texts, names) {
		for _, param := range stmt.Params {
			accumulated[param] = accumulated[param] || stmt.Accumulates(param)
		}
	}
	return accumulated
}

// checkNullParameters is like CheckNullParameter, for the expressions whose result depends on the database. For
// example, GREATEST ignores NULL only on PostgreSQL.
func (s *Statements) checkNullParameters(ctx context.Context, q Queryer, stmt *usersql.Statement) error {
	for i, param := range s.params {
		if !param.MayBeMissing {
			continue
		}
		for _, cleared := range stmt.FindClearedColumns(i, s.db.server.facts().syntax.Strict) {
			_, column, err := s.db.readAssignedColumn(ctx, q, cleared)
			if err != nil {
				return err
			}
			if column != nil && !strings.HasSuffix(column.typ, "[]") {
				return schemaError{clearedColumnError(param.Name, cleared)}
			}
		}
	}
	return nil
}

func clearedColumnError(param string, cleared usersql.Assignment) error {
	column := "a column"
	if cleared.Column != "" {
		column = fmt.Sprintf("the column %q", cleared.Column)
	}
	return fmt.Errorf("a consumed hash may lack a field, so :%s can be NULL and clear %s: "+
		"set default: 0 if it is added, use coalesce to keep the stored value, "+
		"or set required: true if the application always writes it", param, column)
}

// readAssignedColumn returns the column that a statement writes to, or nil if the catalog lacks it under that spelling.
// The tableInfo has only the table's columns.
func (db *DB) readAssignedColumn(ctx context.Context, q Queryer, a usersql.Assignment) (*tableInfo, *columnInfo, error) {
	info := newTableInfo(db.server, &Table{Name: a.Table.Qualified(), Write: Update, KeepsRows: true, IsTaken: true})
	if err := db.server.readSession(ctx, q, info); err != nil {
		return nil, nil, err
	}
	if err := info.server.readColumns(ctx, q, info); err != nil {
		return nil, nil, err
	}
	if a.Column == "" && a.Position < len(info.dbColumns) {
		return info, &info.dbColumns[a.Position], nil
	}
	return info, info.findColumn(a.Column), nil
}
