package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"
)

// maxBlockStatements limits the size of a block, which is a single request that runs the statements for many rows.
// Each statement in it uses server memory, and takes as long to prepare as to run.
const maxBlockStatements = 1000

// supportsBlocks reports whether the statements for many rows can be combined into one request, called a block. On
// MySQL, that requires a single INSERT whose VALUES list can be repeated.
func (b *mysqlBinding) supportsBlocks() bool {
	if b.isMariaDB {
		return true
	}
	return len(b.texts) == 1 && repeatValues(b.user.parsed[0], 1) != nil
}

// runBlocks sends the rows in as few blocks as the limits allow. A group of just one row uses the plain statements.
func (b *mysqlBinding) runBlocks(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	defer r.closePrepared()
	rowArgs := make([][]any, len(rows))
	for n, row := range rows {
		for _, stmt := range r.parsed {
			rowArgs[n] = r.appendArguments(rowArgs[n], stmt, row)
		}
	}
	limit := b.session.capacity()
	sqlBytesPerRow := len(strings.Join(b.texts, "; "))
	maxRows := min(maxBlockStatements/len(b.texts), limit.rows(len(rowArgs[0])), limit.bytes/sqlBytesPerRow)
	done := 0
	preparedRows := 0 // the size of the block in r.prepared[0], which groups of the same size reuse
	return forEachGroup(rowArgs, max(1, maxRows), limit.bytes, func(group [][]any) error {
		done += len(group)
		if len(group) == 1 {
			return b.runRowByRow(ctx, tx, b.texts, rows[done-1:done])
		}
		if len(group) != preparedRows {
			r.closePrepared()
			if err := r.prepare(ctx, b.buildBlock(ctx, len(group))); err != nil {
				return err
			}
			preparedRows = len(group)
		}
		_, err := r.prepared[0].ExecContext(ctx, slices.Concat(group...)...)
		return err
	})
}

// buildBlock returns a single statement that processes the given number of rows. On MariaDB it is a compound
// statement, which stops at the first error. MySQL only allows those in stored programs, so it gets a multi-row
// INSERT.
//
// MariaDB would keep running an abandoned block and holding its locks, so the block gets the deadline of ctx.
func (b *mysqlBinding) buildBlock(ctx context.Context, rows int) string {
	settings := b.waitSettings(0)
	if !b.isMariaDB {
		return b.render(repeatValues(b.user.parsed[0], rows), slices.Concat(b.settings[0], settings))
	}
	if deadline, ok := ctx.Deadline(); ok {
		const minSeconds = 0.001 // 0 would disable the timeout
		seconds := max(0, time.Until(deadline).Seconds()) + minSeconds
		settings = append(settings, fmt.Sprintf("max_statement_time = %.3f", seconds))
	}
	row := ""
	for i, stmt := range b.user.parsed {
		row += b.render(stmt, b.settings[i]) + "; "
	}
	prefix, _ := b.formatSettings(settings)
	return prefix + "BEGIN NOT ATOMIC " + strings.Repeat(row, rows) + "END"
}
