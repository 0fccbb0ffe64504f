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

// A mysqlBinding has the user's statements with their settings. A setting of the session would stay behind in
// the pool if the transaction were cancelled.
type mysqlBinding struct {
	mysql
	user         *Statements
	settings     [][]string // of each statement, without those for locks
	texts        []string
	waitingTexts []string // the same statements, if they may wait for a row
}

func (s mysql) bindStatements(ctx context.Context, q preparer, user *Statements, _ binding) (_ binding, err error) {
	b := &mysqlBinding{mysql: s, user: user}
	b.texts, err = user.bindEach(func(_ int, one *usersql.Statement) (string, error) { return b.bindText(ctx, q, one) })
	if err != nil {
		return nil, err
	}
	for i, one := range user.parsed {
		b.waitingTexts = append(b.waitingTexts, b.writeText(one, slices.Concat(b.settings[i], b.waitSettings(briefWait))))
	}
	return b, nil
}

// bindText returns the text of the next statement, and notes its settings.
func (b *mysqlBinding) bindText(ctx context.Context, q Queryer, one *usersql.Statement) (text string, err error) {
	written, _ := findTables(one)
	for _, t := range written {
		if err := b.checkTransactional(ctx, q, t); err != nil {
			return "", err
		}
	}
	b.session, err = readMySQLSession(ctx, q)
	if err != nil {
		return "", err
	}
	settings, err := b.chooseSettings(ctx, q, one)
	b.settings = append(b.settings, settings)
	return b.writeText(one, slices.Concat(settings, b.waitSettings(0))), err
}

func (b *mysqlBinding) writeText(one *usersql.Statement, settings []string) string {
	prefix, hint := b.formatSettings(settings)
	hinted := usersql.Statement{Tokens: slices.Clone(one.Tokens)}
	hinted.Tokens[one.Verb].Text += hint
	text := hinted.Rewrite(func(_ int, t usersql.Token) string {
		switch typ := b.user.params[t.Param].Type; typ.Kind {
		case value.Decimal, value.Timestamp, value.Date: // they are sent as texts, with which the server computes as floats
			return " CAST(? AS " + b.columnType(typ, false) + ")"
		}
		return "?"
	})
	return prefix + text
}

// chooseSettings returns what a statement needs and the session lacks: the strict mode, and the time zone in which
// the application's own NOW() is. It refuses a statement that the session would misread.
func (b *mysqlBinding) chooseSettings(ctx context.Context, q Queryer, one *usersql.Statement) (settings []string, err error) {
	session := b.session
	var mode, serverMode, serverZone string
	err = query(ctx, q, scanInto(&mode, &serverMode, &serverZone),
		"SELECT @@sql_mode, @@global.sql_mode, IF(@@global.time_zone = 'SYSTEM' AND @@system_time_zone = 'UTC', '+00:00', @@global.time_zone) LIMIT 1")
	switch {
	case err != nil:
		return nil, err
	case one.Has("||") && !strings.Contains(mode, "PIPES_AS_CONCAT"):
		return nil, fmt.Errorf("|| %w, because this database would not join texts with it: write CONCAT(a, b), or OR", errUnusable)
	case strings.Contains(serverMode, "ANSI_QUOTES") && !strings.Contains(mode, "ANSI_QUOTES") &&
		slices.ContainsFunc(one.Tokens, func(t usersql.Token) bool { return t.Text[0] == '"' }):
		return nil, fmt.Errorf("double quotes %w, because the worker's session lacks the server's ANSI_QUOTES: put names in backticks", errUnusable)
	case session.mode != "":
		settings = append(settings, "sql_mode = '"+session.mode+"'")
	}
	if !session.otherZone && serverZone == "+00:00" {
		return settings, nil
	}
	needsUTC, err := b.needsUTC(ctx, q, one)
	if needsUTC && session.otherZone {
		settings = append(settings, "time_zone = '+00:00'")
	} else if !needsUTC && !session.otherZone {
		settings = append(settings, "time_zone = '"+serverZone+"'")
	}
	return settings, err
}

// needsUTC reports whether the server may read a parameter, which is a time in UTC, in the zone of the statement.
// It does that for a TIMESTAMP column, and not for a DATETIME.
func (b *mysqlBinding) needsUTC(ctx context.Context, q Queryer, one *usersql.Statement) (bool, error) {
	if !slices.ContainsFunc(one.Params, func(i int) bool {
		return b.user.params[i].Type.Kind == value.Timestamp && b.user.params[i].StoredIn == nil
	}) {
		return false, nil
	}
	reader, err := b.findZonedReader(ctx, q, one)
	return reader != "" || one.At(one.Verb).Is("SELECT"), err // a SELECT writes through a function
}

func (mysql) findZonedReader(ctx context.Context, q Queryer, one *usersql.Statement) (string, error) {
	if one.Has("UNIX_TIMESTAMP") {
		return "UNIX_TIMESTAMP", nil
	}
	_, named := findTables(one)
	for _, t := range named {
		columns, err := queryColumn[string](ctx, q, "SELECT column_name FROM information_schema.columns"+whereTableName+" AND data_type = 'timestamp'"+unlimited, t.Schema, t.Name)
		if err != nil {
			return "", err
		}
		for _, column := range columns {
			if fillsAllColumns(one) || slices.ContainsFunc(one.Tokens, func(t usersql.Token) bool { return strings.EqualFold(t.Name(), column) }) {
				return fmt.Sprintf("a TIMESTAMP column such as %q", column), nil
			}
		}
	}
	return "", nil
}

// probe prepares the statement, at which the server checks the rights. EXPLAIN may call functions and lock rows.
func (b *mysqlBinding) probe(ctx context.Context, q preparer, i int) error {
	return tryPrepare(ctx, q, tag("").appendTo(b.texts[i]))
}

// run lets statements wait only while the earlier ones have locked nothing but their own new rows, unless the entry
// starves. InnoDB finds a deadlock at once, and may end the application's transaction for it.
func (b *mysqlBinding) run(ctx context.Context, tx *sql.Tx, rows [][]any, locking Locking) error {
	if len(rows) >= blockRows && (b.isMariaDB || (len(b.texts) == 1 && repeatValues(b.user.parsed[0], 1) != nil)) {
		return b.runBlocks(ctx, tx, rows)
	}
	texts := slices.Clone(b.texts)
	for i := 0; i < len(texts) && locking.MayWait; i++ {
		texts[i] = b.waitingTexts[i]
		one := b.user.parsed[i]
		if !locking.IsStarving && (!one.At(one.Verb).Is("INSERT") || one.Has("UPDATE", "SELECT")) {
			break
		}
	}
	return b.runSingly(ctx, tx, texts, rows)
}

func (b *mysqlBinding) runSingly(ctx context.Context, tx *sql.Tx, texts []string, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	return r.withPrepared(ctx, texts, func() error { return r.runSingly(ctx, rows, r.execStatement) })
}

// maxBlockStatements limits a block. The server needs memory for each statement, and as long to prepare it as to run it.
const maxBlockStatements = 1000

// runBlocks sends many rows at a time. A row that fills a block by itself is sent without one.
func (b *mysqlBinding) runBlocks(ctx context.Context, tx *sql.Tx, rows [][]any) error {
	r := &statementRun{Statements: b.user, tx: tx, encode: b.encodeArgument}
	defer r.closePrepared()
	sent := make([][]any, len(rows))
	for n, row := range rows {
		for _, one := range r.parsed {
			sent[n] = r.appendArguments(sent[n], one, row)
		}
	}
	limit := b.session.capacity()
	maxRows := min(maxBlockStatements/len(b.texts), limit.rows(len(sent[0])), limit.bytes/len(strings.Join(b.texts, "; ")))
	done, preparedRows := 0, 0
	return forEachGroup(sent, max(1, maxRows), limit.bytes, func(group [][]any) error {
		done += len(group)
		if len(group) == 1 {
			return b.runSingly(ctx, tx, b.texts, rows[done-1:done])
		}
		if len(group) != preparedRows {
			r.closePrepared()
			if err := r.prepare(ctx, b.writeBlock(ctx, len(group))); err != nil {
				return err
			}
			preparedRows = len(group)
		}
		_, err := r.prepared[0].ExecContext(ctx, slices.Concat(group...)...)
		return err
	})
}

// writeBlock returns one statement that does the work of all for so many rows. MariaDB has compound statements, which
// stop at the first error. MySQL has them only in stored programs, and gets an INSERT of many rows.
//
// MariaDB would go on with a block after the caller has given up, and keep its locks. So a block has the deadline of ctx.
func (b *mysqlBinding) writeBlock(ctx context.Context, rows int) string {
	settings := b.waitSettings(0)
	if !b.isMariaDB {
		return b.writeText(repeatValues(b.user.parsed[0], rows), slices.Concat(b.settings[0], settings))
	}
	if deadline, has := ctx.Deadline(); has {
		settings = append(settings, fmt.Sprintf("max_statement_time = %.3f", max(0, time.Until(deadline).Seconds())+0.001))
	}
	row := ""
	for i, one := range b.user.parsed {
		row += b.writeText(one, b.settings[i]) + "; "
	}
	prefix, _ := b.formatSettings(settings)
	return prefix + "BEGIN NOT ATOMIC " + strings.Repeat(row, rows) + "END"
}

// repeatValues returns an INSERT with n times its row. It returns nil unless all parameters are in that row, and
// nothing in the statement asks about earlier ones.
func repeatValues(s *usersql.Statement, n int) *usersql.Statement {
	open := 1 + slices.IndexFunc(s.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("VALUES") })
	if !s.At(0).Is("INSERT") || !s.At(open).Is("(") || s.Has("SELECT", "TABLE", "SET", "VALUE", "@", "LAST_INSERT_ID", "ROW_COUNT") {
		return nil
	}
	end := open + 2 + slices.IndexFunc(s.Tokens[open+1:], func(t usersql.Token) bool { return t.Depth == 0 })
	if s.At(end).Is(",") || slices.ContainsFunc(s.Tokens[end:], func(t usersql.Token) bool { return t.Kind == usersql.Param }) {
		return nil
	}
	next := append([]usersql.Token{{Kind: usersql.Sign, Text: ","}}, s.Tokens[open:end]...)
	return &usersql.Statement{Tokens: slices.Concat(s.Tokens[:end], slices.Repeat(next, n-1), s.Tokens[end:]), Params: slices.Repeat(s.Params, n)}
}

// fillsAllColumns reports whether the statement inserts rows without naming their columns.
func fillsAllColumns(s *usersql.Statement) bool {
	source := slices.IndexFunc(s.Tokens, func(t usersql.Token) bool { return t.Is("SELECT") || (t.Depth == 0 && t.Is("VALUES", "VALUE", "SET")) })
	return s.At(s.Verb).Is("INSERT", "REPLACE") && !s.At(source).Is("SET") && !s.At(source-1).Is(")")
}

// findTables returns the tables that a statement may write to, and all that it names. Both lists can have
// further names, such as aliases.
func findTables(s *usersql.Statement) (written, named []usersql.TableName) {
	modifiers := []string{"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO", "FROM"}
	verb := s.At(s.Verb)
	inTargets, subqueryDepth := false, 0
	for i, t := range s.Tokens {
		switch {
		case i == s.Verb:
			inTargets = !verb.Is("SELECT")
			continue
		case t.Depth == 0 && t.Is("SET", "WHERE", "ORDER", "RETURNING"):
			inTargets = false
		case t.Is("SELECT") && subqueryDepth == 0:
			subqueryDepth = t.Depth
		case t.Depth < subqueryDepth:
			subqueryDepth = 0
		}
		if (t.Kind != usersql.Word && t.Kind != usersql.Quoted) || t.Is(modifiers...) {
			continue
		}
		previous := s.At(i - 1)
		isJoined := previous.Is("FROM", "JOIN", "STRAIGHT_JOIN", "USING")
		if inTargets && subqueryDepth == 0 && (isJoined || i == s.Verb+1 || previous.Is(modifiers...) || previous.Is(",", "(")) {
			written = append(written, s.QualifiedName(i))
			inTargets = verb.Is("UPDATE", "DELETE")
		} else if isJoined {
			named = append(named, s.QualifiedName(i))
		}
	}
	return written, append(named, written...)
}
