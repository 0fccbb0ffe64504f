package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"
)

// A block is a single request that runs the user's statements for many rows, which saves round trips:
//
//	MariaDB: BEGIN NOT ATOMIC <statements for row 1>; <statements for row 2>; END
//	MySQL:   INSERT INTO t VALUES (<row 1>), (<row 2>)
//
// MySQL only allows compound statements in stored programs, so it can combine nothing but an INSERT.

// maxBlockStatements limits the size of a block. Each statement in it uses server memory, and takes as long to prepare
// as to run.
const maxBlockStatements = 1000

// supportsBlocks reports whether the user's statements can be combined into blocks.
func (b *mysqlBinding) supportsBlocks() bool {
	if b.isMariaDB {
		return true
	}
	if len(b.statements) != 1 {
		return false
	}
	_, ok := findValuesRow(b.statements[0].parsed)
	return ok
}

// runBlocks sends the rows in as few blocks as the limits allow. A group of just one row uses the plain statements.
func (b *mysqlBinding) runBlocks(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	run := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	defer run.closePrepared()
	sender := blockSender{binding: b, run: run}

	// A row's arguments are those of all its statements.
	rowArgs := make([][]any, len(rows))
	for n, row := range rows {
		for _, stmt := range run.parsed {
			rowArgs[n] = run.appendArguments(rowArgs[n], stmt, row)
		}
	}

	limit := b.session.capacity()
	maxRows := maxRowsPerBlock(limit, b.texts, len(rowArgs[0]))

	unsent := rows
	return forEachGroup(rowArgs, maxRows, limit.bytes, func(groupArgs [][]any) error {
		group := unsent[:len(groupArgs)]
		unsent = unsent[len(groupArgs):]
		if len(group) == 1 {
			return b.runRowByRow(ctx, tx, b.texts, group)
		}
		return sender.send(ctx, groupArgs)
	})
}

// maxRowsPerBlock returns how many rows fit into a block, given the SQL and the number of arguments of one row.
func maxRowsPerBlock(limit capacity, texts []string, argumentsPerRow int) int {
	byStatements := maxBlockStatements / len(texts)
	byArguments := limit.rows(argumentsPerRow)
	bySQLBytes := limit.bytes / len(strings.Join(texts, "; "))
	return max(1, min(byStatements, byArguments, bySQLBytes))
}

// A blockSender executes blocks. Consecutive blocks with the same number of rows share a prepared statement.
type blockSender struct {
	binding      *mysqlBinding
	run          *statementRun // its only prepared statement is the latest block
	preparedRows int           // the number of rows in that block
}

func (s *blockSender) send(ctx context.Context, rowArgs [][]any) error {
	if rows := len(rowArgs); rows != s.preparedRows {
		s.run.closePrepared()
		if err := s.run.prepare(ctx, s.binding.buildBlock(ctx, rows)); err != nil {
			return err
		}
		s.preparedRows = rows
	}

	_, err := s.run.prepared[0].ExecContext(ctx, slices.Concat(rowArgs...)...)
	return err
}

// buildBlock returns the SQL of a block for the given number of rows.
func (b *mysqlBinding) buildBlock(ctx context.Context, rows int) string {
	if b.isMariaDB {
		return b.buildCompoundStatement(ctx, rows)
	}

	insert := b.statements[0]
	row, _ := findValuesRow(insert.parsed) // supportsBlocks has found it
	settings := slices.Concat(insert.settings, b.waitSettings(shortestLockWait))
	return b.render(row.repeat(rows), settings)
}

// buildCompoundStatement returns a block for MariaDB, which stops at the first error.
func (b *mysqlBinding) buildCompoundStatement(ctx context.Context, rows int) string {
	settings := b.waitSettings(shortestLockWait)

	// MariaDB would keep running an abandoned block and holding its locks, so the block gets the deadline of ctx.
	if deadline, ok := ctx.Deadline(); ok {
		const minSeconds = 0.001 // 0 would disable the timeout
		seconds := max(0, time.Until(deadline).Seconds()) + minSeconds
		settings = append(settings, fmt.Sprintf("max_statement_time = %.3f", seconds))
	}

	rowSQL := ""
	for _, stmt := range b.statements {
		rowSQL += b.render(stmt.parsed, stmt.settings) + "; "
	}
	return setStatementPrefix(settings) + "BEGIN NOT ATOMIC " + strings.Repeat(rowSQL, rows) + "END"
}
