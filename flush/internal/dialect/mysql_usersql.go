package dialect

import (
	"context"
	"database/sql"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// A mysqlBinding holds the user's statements with per-statement settings. Session settings would leak into the
// connection pool if the transaction were canceled.
type mysqlBinding struct {
	mysql
	user       *Statements
	statements []mysqlStatement
	texts      []string // the SQL that is normally sent for each statement, with the shortest lock timeouts
}

// A mysqlStatement is one of the user's statements.
type mysqlStatement struct {
	parsed      *usersql.Statement
	settings    []string // the settings that it needs, excluding lock timeouts
	waitingText string   // the SQL to send if it may wait briefly for a locked row
}

// bindStatements checks the user's statements, and rewrites them for this server and session.
func (s mysql) bindStatements(ctx context.Context, q preparer, user *Statements, _ binding) (binding, error) {
	b := &mysqlBinding{mysql: s, user: user}
	texts, err := user.bindEach(func(_ int, stmt *usersql.Statement) (string, error) {
		return b.addStatement(ctx, q, stmt)
	})
	if err != nil {
		return nil, err
	}
	b.texts = texts
	return b, nil
}

// addStatement appends stmt to the binding and returns its SQL, or fails if it can't run safely.
func (b *mysqlBinding) addStatement(ctx context.Context, q Queryer, stmt *usersql.Statement) (string, error) {
	writtenTables, _ := findTables(stmt)
	for _, table := range writtenTables {
		if err := b.checkTransactional(ctx, q, table); err != nil {
			return "", err
		}
	}

	session, err := readMySQLSession(ctx, q)
	if err != nil {
		return "", err
	}
	b.session = session

	settings, err := b.chooseSettings(ctx, q, stmt)
	if err != nil {
		return "", err
	}
	noWait := slices.Concat(settings, b.waitSettings(shortestLockWait))
	withWait := slices.Concat(settings, b.waitSettings(briefWait))

	b.statements = append(b.statements, mysqlStatement{
		parsed:      stmt,
		settings:    settings,
		waitingText: b.render(stmt, withWait),
	})
	return b.render(stmt, noWait), nil
}

// render returns a statement's SQL with the settings applied, and with a placeholder for each :name.
func (b *mysqlBinding) render(stmt *usersql.Statement, settings []string) string {
	// MariaDB takes the settings in a SET STATEMENT prefix, and MySQL in an optimizer hint after the verb.
	prefix, hint := b.formatSettings(settings)
	hinted := usersql.Statement{Tokens: slices.Clone(stmt.Tokens)}
	hinted.Tokens[stmt.Verb].Text += hint
	return prefix + hinted.Rewrite(b.renderParam)
}

// renderParam returns the placeholder for one :name.
func (b *mysqlBinding) renderParam(_ int, token usersql.Token) string {
	typ := b.user.params[token.Param].Type
	switch typ.Kind {
	case value.Decimal, value.Timestamp, value.Date:
		// These are sent as strings, which arithmetic would convert to floats.
		const inKey = false
		return " CAST(? AS " + b.columnType(typ, inKey) + ")"
	}
	return "?"
}

// probe prepares statement i, which makes the server check privileges. It avoids EXPLAIN, which could call functions
// and lock rows. A random comment makes the text unique, in case the driver names prepared statements after their
// text and an earlier one is still on the connection.
func (b *mysqlBinding) probe(ctx context.Context, q preparer, i int) error {
	return tryPrepare(ctx, q, randomTag.appendTo(b.texts[i]))
}

// run runs the statements for each row. To save round trips, it combines many rows into one request, called a block,
// where possible. A block always has the shortest lock timeouts, because only the write of a single entry may wait.
func (b *mysqlBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error {
	if len(rows) >= minCombinedRows && b.supportsBlocks() {
		return b.runBlocks(ctx, tx, rows)
	}
	return b.runRowByRow(ctx, tx, b.chooseTexts(locking), rows)
}

// chooseTexts returns the SQL of each statement, with the lock timeouts that locking allows.
//
// Waiting for a lock while holding others risks a deadlock, and InnoDB may pick the application's transaction as the
// victim. A statement may therefore wait only if the earlier ones have locked nothing but their own new rows. The
// exception is a starving entry, which has been blocked so often that all its statements may wait.
func (b *mysqlBinding) chooseTexts(locking Locking) []string {
	if !locking.MayWait {
		return b.texts
	}

	texts := slices.Clone(b.texts)
	for i, stmt := range b.statements {
		texts[i] = stmt.waitingText
		nextMayWait := locksOnlyNewRows(stmt.parsed) || locking.IsStarving
		if !nextMayWait {
			break
		}
	}
	return texts
}

// locksOnlyNewRows reports whether stmt is an INSERT without ON DUPLICATE KEY UPDATE or a SELECT.
func locksOnlyNewRows(stmt *usersql.Statement) bool {
	return stmt.At(stmt.Verb).Is("INSERT") && !stmt.Has("UPDATE", "SELECT")
}

func (b *mysqlBinding) runRowByRow(ctx context.Context, tx *sql.Tx, texts []string, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	return r.withPrepared(ctx, texts, func() error { return r.runRowByRow(ctx, rows, r.execStatement) })
}
