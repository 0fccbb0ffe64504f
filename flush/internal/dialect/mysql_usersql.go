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
	user         *Statements
	settings     [][]string // the settings for each statement, excluding lock timeouts
	texts        []string   // the SQL of each statement, with the shortest lock timeouts
	waitingTexts []string   // the same statements, if they may wait for a row
}

func (s mysql) bindStatements(ctx context.Context, q preparer, user *Statements, _ binding) (_ binding, err error) {
	b := &mysqlBinding{mysql: s, user: user}
	b.texts, err = user.bindEach(func(_ int, stmt *usersql.Statement) (string, error) {
		settings, err := b.inspectStatement(ctx, q, stmt)
		if err != nil {
			return "", err
		}
		b.settings = append(b.settings, settings)
		return b.render(stmt, slices.Concat(settings, b.waitSettings(0))), nil
	})
	if err != nil {
		return nil, err
	}
	for i, stmt := range user.parsed {
		b.waitingTexts = append(b.waitingTexts, b.render(stmt, slices.Concat(b.settings[i], b.waitSettings(briefWait))))
	}
	return b, nil
}

// inspectStatement rejects a statement that can't run safely, and returns the settings that it needs. It also refreshes
// b.session.
func (b *mysqlBinding) inspectStatement(ctx context.Context, q Queryer, stmt *usersql.Statement) (settings []string, err error) {
	written, _ := findTables(stmt)
	for _, t := range written {
		if err := b.checkTransactional(ctx, q, t); err != nil {
			return nil, err
		}
	}
	b.session, err = readMySQLSession(ctx, q)
	if err != nil {
		return nil, err
	}
	return b.chooseSettings(ctx, q, stmt)
}

// render returns a statement's SQL with the settings applied, and with a placeholder for each :name.
func (b *mysqlBinding) render(stmt *usersql.Statement, settings []string) string {
	prefix, hint := b.formatSettings(settings)
	hinted := usersql.Statement{Tokens: slices.Clone(stmt.Tokens)}
	hinted.Tokens[stmt.Verb].Text += hint
	text := hinted.Rewrite(func(_ int, t usersql.Token) string {
		switch typ := b.user.params[t.Param].Type; typ.Kind {
		case value.Decimal, value.Timestamp, value.Date: // these are sent as strings, which arithmetic would convert to floats
			return " CAST(? AS " + b.columnType(typ, false) + ")"
		}
		return "?"
	})
	return prefix + text
}

// probe prepares statement i, which makes the server check privileges. It avoids EXPLAIN, which could call functions
// and lock rows. A random comment keeps the text distinct from any statement that was prepared earlier.
func (b *mysqlBinding) probe(ctx context.Context, q preparer, i int) error {
	return tryPrepare(ctx, q, randomTag.appendTo(b.texts[i]))
}

// run runs the statements for each row.
//
// Waiting for a lock while holding others risks a deadlock, and InnoDB may pick the application's transaction as the
// victim. A statement may therefore wait only if the earlier ones have locked nothing but their own new rows. The
// exception is a starving entry, which has been blocked so often that all its statements may wait.
func (b *mysqlBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error {
	if len(rows) >= minCombinedRows && b.supportsBlocks() {
		return b.runBlocks(ctx, tx, rows)
	}
	if !locking.MayWait {
		return b.runRowByRow(ctx, tx, b.texts, rows)
	}
	texts := slices.Clone(b.texts)
	for i, stmt := range b.user.parsed {
		texts[i] = b.waitingTexts[i]
		plainInsert := stmt.At(stmt.Verb).Is("INSERT") && !stmt.Has("UPDATE", "SELECT")
		if !plainInsert && !locking.IsStarving {
			break
		}
	}
	return b.runRowByRow(ctx, tx, texts, rows)
}

func (b *mysqlBinding) runRowByRow(ctx context.Context, tx *sql.Tx, texts []string, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	return r.withPrepared(ctx, texts, func() error { return r.runRowByRow(ctx, rows, r.execStatement) })
}
