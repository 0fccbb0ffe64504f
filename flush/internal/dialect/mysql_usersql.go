package dialect

import (
	"context"
	"database/sql"
	"fmt"
	"slices"
	"strings"
	"time"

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

// chooseSettings returns the settings that a statement needs and the session lacks: strict mode, and the time zone
// of the application's NOW(). It rejects a statement that the session would misinterpret.
func (b *mysqlBinding) chooseSettings(ctx context.Context, q Queryer, stmt *usersql.Statement) (settings []string, err error) {
	session := b.session
	var mode, serverMode, serverZone string
	err = query(ctx, q, scanInto(&mode, &serverMode, &serverZone),
		"SELECT @@sql_mode, @@global.sql_mode, IF(@@global.time_zone = 'SYSTEM' AND @@system_time_zone = 'UTC', '+00:00', @@global.time_zone) LIMIT 1")
	if err != nil {
		return nil, err
	}
	if stmt.Has("||") && !strings.Contains(mode, "PIPES_AS_CONCAT") {
		return nil, fmt.Errorf("|| %w, because this database treats it as a logical OR: use CONCAT(a, b) to join strings, or write OR", errUnusable)
	}
	lacksANSIQuotes := strings.Contains(serverMode, "ANSI_QUOTES") && !strings.Contains(mode, "ANSI_QUOTES")
	hasDoubleQuotes := func(t usersql.Token) bool { return t.Text[0] == '"' }
	if lacksANSIQuotes && slices.ContainsFunc(stmt.Tokens, hasDoubleQuotes) {
		return nil, fmt.Errorf("double quotes %w, because the worker's session lacks the server's ANSI_QUOTES: put names in backticks", errUnusable)
	}
	if session.needsMode() {
		settings = append(settings, "sql_mode = '"+session.modeOverride+"'")
	}
	bothUseUTC := !session.nonUTCZone && serverZone == "+00:00"
	if bothUseUTC {
		return settings, nil
	}
	needsUTC, err := b.needsUTC(ctx, q, stmt)
	if err != nil {
		return nil, err
	}
	// Unless the statement needs UTC, it runs in the application's zone. That is the session's zone if it isn't UTC,
	// and otherwise the server's default.
	if needsUTC && session.nonUTCZone {
		settings = append(settings, "time_zone = '+00:00'")
	} else if !needsUTC && !session.nonUTCZone {
		settings = append(settings, "time_zone = '"+serverZone+"'")
	}
	return settings, nil
}

// needsUTC reports whether the server may interpret a UTC parameter in the session's time zone. It does so for
// TIMESTAMP columns, but not for DATETIME.
func (b *mysqlBinding) needsUTC(ctx context.Context, q Queryer, stmt *usersql.Statement) (bool, error) {
	hasUTCParam := slices.ContainsFunc(stmt.Params, func(i int) bool {
		return b.user.params[i].Type.Kind == value.Timestamp && b.user.params[i].StoredIn == nil
	})
	if !hasUTCParam {
		return false, nil
	}
	zoneUse, err := b.findSessionZoneUse(ctx, q, stmt)
	if err != nil {
		return false, err
	}
	// A SELECT can only write through a function, whose body isn't inspected and may use a TIMESTAMP column.
	return zoneUse != "" || stmt.At(stmt.Verb).Is("SELECT"), nil
}

// findSessionZoneUse describes a function or column in stmt that interprets times in the session's zone, or returns
// "".
func (mysql) findSessionZoneUse(ctx context.Context, q Queryer, stmt *usersql.Statement) (string, error) {
	if stmt.Has("UNIX_TIMESTAMP") {
		return "UNIX_TIMESTAMP", nil
	}
	_, named := findTables(stmt)
	for _, t := range named {
		const text = "SELECT column_name FROM information_schema.columns" + whereTableName + " AND data_type = 'timestamp'" + unlimited
		columns, err := queryColumn[string](ctx, q, text, t.Schema, t.Name)
		if err != nil {
			return "", err
		}
		for _, column := range columns {
			mentioned := slices.ContainsFunc(stmt.Tokens, func(t usersql.Token) bool { return strings.EqualFold(t.Name(), column) })
			if mentioned || fillsAllColumns(stmt) {
				return fmt.Sprintf("a TIMESTAMP column such as %q", column), nil
			}
		}
	}
	return "", nil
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

// supportsBlocks reports whether the statements for many rows can be combined into one request, called a block. On
// MySQL, that requires a single INSERT whose VALUES list can be repeated.
func (b *mysqlBinding) supportsBlocks() bool {
	if b.isMariaDB {
		return true
	}
	return len(b.texts) == 1 && repeatValues(b.user.parsed[0], 1) != nil
}

func (b *mysqlBinding) runRowByRow(ctx context.Context, tx *sql.Tx, texts []string, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	return r.withPrepared(ctx, texts, func() error { return r.runRowByRow(ctx, rows, r.execStatement) })
}

// maxBlockStatements limits the size of a block, which is a single request that runs the statements for many rows.
// Each statement in it uses server memory, and takes as long to prepare as to run.
const maxBlockStatements = 1000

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
