package dialect

import (
	"context"
	"database/sql"
	"strings"
	"time"
)

// valueLists is embedded by the databases that use multi-row VALUES lists, with one parameter per value.
type valueLists struct{ defaults }

// maxParents limits the alternatives in one condition. At 1,000 or more, a server may turn them into a subquery.
const maxParents = 100

// sendRows runs a statement that contains plan.valuesSQL, with as many rows at a time as the limit allows.
func (valueLists) sendRows(ctx context.Context, tx *sql.Tx, p *plan, rows [][]any, version int64, limit capacity, text func(rows int) string) (int64, error) {
	versionArgs := p.versionArgs(version)
	appendRow := func(args, row []any) []any { return append(p.appendWritten(args, row), versionArgs...) }
	argsPerRow := len(p.columns) + 1 // the columns, and possibly the version
	return execGroups(ctx, tx, rows, limit.rows(argsPerRow), limit.bytes, text, appendRow)
}

// deleteRows deletes the rows of the parents, except those that have excludedVersion. noVersion excludes none.
func (valueLists) deleteRows(ctx context.Context, tx *sql.Tx, p *plan, parents [][]any, excludedVersion int64) (int64, error) {
	width := len(parents[0])
	text := func(n int) string { return p.server.deleteSQL(p, width, n, excludedVersion != noVersion) }
	return execGroups(ctx, tx, parents, maxParents, maxStatementBytes, text, p.appendArguments, appendVersion(nil, excludedVersion)...)
}

// readRows calls scan for each row of the parents, except those that have excludedVersion. noVersion excludes none.
func (valueLists) readRows(ctx context.Context, q Queryer, p *plan, parents [][]any, excludedVersion int64, scan func(*sql.Rows) error) error {
	width := len(parents[0])
	return forEachGroup(parents, maxParents, maxStatementBytes, func(parents [][]any) error {
		text := p.server.readSQL(p, width, len(parents), excludedVersion != noVersion)
		return query(ctx, q, scan, text, appendVersion(p.flattenArguments(parents), excludedVersion)...)
	})
}

// insertPositions returns an INSERT of the moves' new positions, from INTO onward. The caller adds the database's
// syntax for skipping rows that exist.
func (valueLists) insertPositions(moves [][]any) (text string, args []any) {
	for _, m := range moves {
		args = append(args, m[moveJob], m[moveSlot], m[moveTo])
	}
	return "INTO lockkeeper_taken (job, slot, position) VALUES " + repeated("(?, ?, ?)", len(moves)), args
}

// appendArguments encodes a row, or a prefix of one, for the driver and appends it to args.
func (p *plan) appendArguments(args, row []any) []any {
	for i, v := range row {
		args = append(args, p.server.encodeArgument(p.codecs[i].encodeValue(v)))
	}
	return args
}

// appendWritten encodes a row for an INSERT or UPDATE and appends it to args. Writes run in the plan's time zone, so
// it shifts the times of the columns that interpret them in that zone.
func (p *plan) appendWritten(args, row []any) []any {
	start := len(args)
	args = p.appendArguments(args, row)
	if p.zone.offset == 0 {
		return args
	}
	for i := range row {
		if at, ok := row[i].(time.Time); ok && p.codecs[i].isZoned {
			args[start+i] = p.server.encodeArgument(at.Add(p.zone.offset))
		}
	}
	return args
}

// flattenArguments returns the arguments for all keys, one after the other.
func (p *plan) flattenArguments(keys [][]any) []any {
	args := make([]any, 0, len(keys)*len(keys[0])+1) // the caller may append a version
	for _, key := range keys {
		args = p.appendArguments(args, key)
	}
	return args
}

// valuesSQL returns a VALUES list for the given number of rows, with a parameter for each of insertedNames.
func (p *plan) valuesSQL(rows int) string {
	return "VALUES " + repeated("("+repeated("?", len(p.insertedNames()))+")", rows)
}

// fromParents returns the FROM and WHERE clauses for the given number of parents.
func (p *plan) fromParents(width, parents int, excludesVersion bool) string {
	return "FROM " + p.quotedName + " WHERE " + p.parentsCondition(width, parents) + p.exceptVersion(excludesVersion, "?")
}

// parentsCondition returns a condition that matches the given number of parents. It avoids (a, b) IN (...), for which
// these databases don't use the index.
func (p *plan) parentsCondition(width, parents int) string {
	if width == 1 {
		return p.quotedColumns[0] + " IN (" + repeated("?", parents) + ")"
	}
	return "(" + anyKeyCondition(p.keyColumns(width), parents) + ")"
}

// anyKeyCondition returns "(a = ? AND b = ?) OR ..." with n alternatives.
func anyKeyCondition(columns []string, n int) string {
	match := "(" + strings.Join(columns, " = ? AND ") + " = ?)"
	return strings.Repeat(match+" OR ", n-1) + match
}

// execGroups runs a statement for each group of items, passing their arguments followed by tail. It returns the
// number of affected rows.
//
// If there are several full groups, their statement is prepared, which is a third faster even though each
// transaction prepares it again. Preparing it on the *sql.DB instead would need a second connection.
//
// The statement for a single oversized item is prepared too, because a driver that interpolates it could exceed
// the server's size limit.
func execGroups(ctx context.Context, tx *sql.Tx, items [][]any, maxItems, maxBytes int, text func(items int) string, appendItem func(args, item []any) []any, tail ...any) (int64, error) {
	if len(items) == 0 {
		return 0, nil
	}
	var prepared *sql.Stmt
	defer func() {
		if prepared != nil {
			_ = prepared.Close() // the transaction's end closes it too
		}
	}()
	argsPerItem := len(items[0]) + 1 // appendItem may add a version
	args := make([]any, 0, min(len(items), maxItems)*argsPerItem+len(tail))
	return sumGroups(items, maxItems, maxBytes, func(group [][]any) (_ sql.Result, err error) {
		args = args[:0]
		for _, item := range group {
			args = appendItem(args, item)
		}
		args = append(args, tail...)
		isFull := len(group) == maxItems
		worthPreparing := len(items) >= 2*maxItems
		switch {
		case isFull && worthPreparing:
			if prepared == nil {
				prepared, err = tx.PrepareContext(ctx, text(maxItems))
				if err != nil {
					return nil, err
				}
			}
			return prepared.ExecContext(ctx, args...)
		case len(group) == 1 && sizeOf(group[0]) > maxStatementBytes:
			return execPrepared(ctx, tx, text(1), args)
		}
		return tx.ExecContext(ctx, text(len(group)), args...)
	})
}
