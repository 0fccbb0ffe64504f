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
	user       *Statements
	statements []mysqlStatement
	texts      []string // the SQL that is normally sent for each statement, with the shortest lock timeouts
}

// A mysqlStatement is one of the user's statements.
type mysqlStatement struct {
	parsed   *usersql.Statement
	settings []string // the settings that it needs, excluding lock timeouts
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
	insertsZeroDefault, err := b.statementInsertsZeroDefault(ctx, q, stmt)
	if err != nil {
		return "", err
	}
	if insertsZeroDefault {
		session = session.allowingZeroDates()
	}
	b.session = session

	if err := b.requireStoredIn(ctx, q, stmt); err != nil {
		return "", err
	}
	settings, err := b.chooseSettings(ctx, q, stmt)
	if err != nil {
		return "", err
	}
	noWait := slices.Concat(settings, b.waitSettings(shortestLockWait))

	b.statements = append(b.statements, mysqlStatement{parsed: stmt, settings: settings})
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
	return b.user.runTexts(ctx, tx, b.chooseTexts(locking), rows, b.encodeArgument)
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

	waitSettings := b.waitSettings(max(briefWait, locking.MaxWait))
	texts := slices.Clone(b.texts)
	for i, stmt := range b.statements {
		texts[i] = b.render(stmt.parsed, slices.Concat(stmt.settings, waitSettings))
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

// chooseSettings returns the settings that a user's statement needs and the worker's session lacks, such as strict mode
// and the time zone of the application's NOW(). It rejects a statement that the session would misinterpret.
func (b *mysqlBinding) chooseSettings(ctx context.Context, q Queryer, stmt *usersql.Statement) ([]string, error) {
	// The explicit LIMIT overrides the session's sql_select_limit.
	const text = "SELECT @@sql_mode, @@global.sql_mode, " +
		"IF(@@global.time_zone = 'SYSTEM' AND @@system_time_zone = 'UTC', '+00:00', @@global.time_zone) LIMIT 1"
	var sessionMode, serverMode, serverZone string
	if err := query(ctx, q, scanInto(&sessionMode, &serverMode, &serverZone), text); err != nil {
		return nil, err
	}
	if err := checkModeDependentSyntax(stmt, sessionMode, serverMode); err != nil {
		return nil, err
	}

	var settings []string
	if b.session.needsMode() {
		settings = append(settings, "sql_mode = '"+b.session.modeOverride+"'")
	}
	if b.session.hasSnapshotIsolation {
		settings = append(settings, noSnapshotIsolation)
	}
	return b.appendZoneSetting(ctx, q, settings, stmt, serverZone)
}

// checkModeDependentSyntax rejects || and double quotes if the session's sql_mode gives them an unexpected meaning.
func checkModeDependentSyntax(stmt *usersql.Statement, sessionMode, serverMode string) error {
	if stmt.Has("||") && !strings.Contains(sessionMode, "PIPES_AS_CONCAT") {
		return fmt.Errorf("|| %w, because this database treats it as a logical OR: "+
			"use CONCAT(a, b) to join strings, or write OR", errUnusable)
	}

	// With ANSI_QUOTES, "x" is a name. Without it, "x" is a string.
	lacksANSIQuotes := strings.Contains(serverMode, "ANSI_QUOTES") && !strings.Contains(sessionMode, "ANSI_QUOTES")
	if lacksANSIQuotes && slices.ContainsFunc(stmt.Tokens, isDoubleQuoted) {
		return fmt.Errorf("double quotes %w, because the worker's session lacks the server's ANSI_QUOTES: "+
			"put names in backticks", errUnusable)
	}
	return nil
}

func isDoubleQuoted(token usersql.Token) bool { return token.Text[0] == '"' }

// appendZoneSetting makes the statement run in the application's time zone, so that both get the same NOW(), unless
// its parameters need UTC. The application is assumed to use the session's zone or, if that is UTC, the server's:
//
//	session  server  normally     if needsUTC
//	+00:00   +00:00  no setting   no setting
//	+00:00   +02:00  set +02:00   no setting
//	+05:00   any     no setting   set +00:00
func (b *mysqlBinding) appendZoneSetting(
	ctx context.Context, q Queryer, settings []string, stmt *usersql.Statement, serverZone string,
) ([]string, error) {
	sessionIsUTC := !b.session.nonUTCZone
	if sessionIsUTC && serverZone == "+00:00" {
		return settings, nil
	}

	needsUTC, err := b.needsUTC(ctx, q, stmt)
	if err != nil {
		return nil, err
	}
	switch {
	case needsUTC && !sessionIsUTC:
		settings = append(settings, "time_zone = '+00:00'")
	case !needsUTC && sessionIsUTC:
		settings = append(settings, "time_zone = '"+serverZone+"'")
	}
	return settings, nil
}

// needsUTC reports whether running stmt in a zone other than UTC could shift a timestamp parameter. By default, such a
// parameter is sent as a UTC time without an offset. A DATETIME column stores it unchanged, but a TIMESTAMP column
// interprets it in the session's zone.
func (b *mysqlBinding) needsUTC(ctx context.Context, q Queryer, stmt *usersql.Statement) (bool, error) {
	if !b.hasUTCParam(stmt) {
		return false, nil
	}

	zoneUse, err := b.findSessionZoneUse(ctx, q, stmt)
	if err != nil {
		return false, err
	}
	if zoneUse != "" {
		return true, nil
	}

	// A SELECT can only write through a function, whose body isn't inspected and may use a TIMESTAMP column.
	return stmt.At(stmt.Verb).Is("SELECT"), nil
}

// hasUTCParam reports whether stmt takes a timestamp for which the mapping names no other time zone.
func (b *mysqlBinding) hasUTCParam(stmt *usersql.Statement) bool {
	return slices.ContainsFunc(stmt.Params, func(i int) bool {
		param := &b.user.params[i]
		return param.Type.Kind == value.Timestamp && param.StoredIn == nil
	})
}

// findSessionZoneUse describes a function or column in stmt that interprets times in the session's zone, or returns
// "".
func (mysql) findSessionZoneUse(ctx context.Context, q Queryer, stmt *usersql.Statement) (string, error) {
	if stmt.Has("UNIX_TIMESTAMP") {
		return "UNIX_TIMESTAMP", nil
	}

	_, tables := findTables(stmt)
	column, err := findUsedColumn(ctx, q, stmt, tables, "timestamp")
	if column == "" {
		return "", err
	}
	return fmt.Sprintf("a TIMESTAMP column such as %q", column), nil
}

// findUsedColumn returns a column of the tables that has this type and that stmt seems to use, or "".
func findUsedColumn(
	ctx context.Context, q Queryer, stmt *usersql.Statement, tables []usersql.TableName, dataType string,
) (string, error) {
	const text = "SELECT column_name FROM information_schema.columns" + whereTableName + " AND data_type = ?" + unlimited
	for _, table := range tables {
		columns, err := queryColumn[string](ctx, q, text, table.Schema, table.Name, dataType)
		if err != nil {
			return "", err
		}
		for _, column := range columns {
			if hasTokenNamed(stmt, column) || fillsAllColumns(stmt) {
				return column, nil
			}
		}
	}
	return "", nil
}

func hasTokenNamed(stmt *usersql.Statement, name string) bool {
	return slices.ContainsFunc(stmt.Tokens, func(t usersql.Token) bool { return strings.EqualFold(t.Name(), name) })
}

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
	preparedRows := 0 // the number of rows in run's only prepared statement, which blocks of that size share
	return forEachGroup(rowArgs, maxRows, limit.bytes, func(groupArgs [][]any) error {
		group := unsent[:len(groupArgs)]
		unsent = unsent[len(groupArgs):]
		if len(group) == 1 {
			return b.user.runTexts(ctx, tx, b.texts, group, b.encodeArgument)
		}

		if len(group) != preparedRows {
			run.closePrepared()
			if err := run.prepare(ctx, b.buildBlock(ctx, len(group))); err != nil {
				return err
			}
			preparedRows = len(group)
		}
		_, err := run.prepared[0].ExecContext(ctx, slices.Concat(groupArgs...)...)
		return err
	})
}

// maxRowsPerBlock returns how many rows fit into a block, given the SQL and the number of arguments of one row.
func maxRowsPerBlock(limit capacity, texts []string, argumentsPerRow int) int {
	byStatements := maxBlockStatements / len(texts)
	byArguments := limit.rows(argumentsPerRow)
	bySQLBytes := limit.bytes / len(strings.Join(texts, "; "))
	return max(1, min(byStatements, byArguments, bySQLBytes))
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

	var rowSQL strings.Builder
	for _, stmt := range b.statements {
		rowSQL.WriteString(b.render(stmt.parsed, stmt.settings) + "; ")
	}
	return setStatementPrefix(settings) + "BEGIN NOT ATOMIC " + strings.Repeat(rowSQL.String(), rows) + "END"
}

// The code below recognizes a few shapes of user SQL from its tokens, without a full parser:
//
//   - Token.Depth is the number of parentheses around a token. In (a), a has depth 1, and both parentheses have 0.
//   - Statement.Verb is the index of the main keyword, such as INSERT. It is 0 unless a WITH clause comes first.
//   - Statement.At returns an empty token for an index that is out of range, such as the -1 of a failed search.

// A valuesRow locates the (:a, :b) in INSERT INTO t VALUES (:a, :b).
type valuesRow struct {
	insert     *usersql.Statement
	start, end int // the row is insert.Tokens[start:end], including its parentheses
}

// findValuesRow returns the row of a single-row INSERT, provided that repeating the row has the same effect as
// repeating the statement.
func findValuesRow(stmt *usersql.Statement) (row valuesRow, ok bool) {
	keyword := slices.IndexFunc(stmt.Tokens, func(t usersql.Token) bool { return t.Depth == 0 && t.Is("VALUES") })
	start := keyword + 1
	if keyword < 0 || !stmt.At(0).Is("INSERT") || !stmt.At(start).Is("(") {
		return valuesRow{}, false
	}
	// Rule out the other forms of INSERT, and anything that could depend on the results of earlier statements.
	if stmt.Has("SELECT", "TABLE", "SET", "VALUE", "@", "LAST_INSERT_ID", "ROW_COUNT") {
		return valuesRow{}, false
	}

	end := closingParenIndex(stmt, start) + 1
	if hasSecondRow := stmt.At(end).Is(","); hasSecondRow {
		return valuesRow{}, false
	}
	// A parameter after the row, as in ON DUPLICATE KEY UPDATE n = :n, couldn't have a value for each row.
	if slices.ContainsFunc(stmt.Tokens[end:], func(t usersql.Token) bool { return t.Kind == usersql.Param }) {
		return valuesRow{}, false
	}
	return valuesRow{insert: stmt, start: start, end: end}, true
}

// closingParenIndex finds the token that closes the top-level parenthesis at index open.
func closingParenIndex(stmt *usersql.Statement, open int) int {
	inside := open + 1
	return inside + slices.IndexFunc(stmt.Tokens[inside:], func(t usersql.Token) bool { return t.Depth == 0 })
}

// repeat returns the INSERT with n copies of its row.
func (r valuesRow) repeat(n int) *usersql.Statement {
	tokens := r.insert.Tokens
	comma := usersql.Token{Kind: usersql.Sign, Text: ","}
	commaAndRow := append([]usersql.Token{comma}, tokens[r.start:r.end]...)
	extraRows := slices.Repeat(commaAndRow, n-1)
	return &usersql.Statement{
		Tokens: slices.Concat(tokens[:r.end], extraRows, tokens[r.end:]),
		Params: slices.Repeat(r.insert.Params, n),
	}
}

// fillsAllColumns reports whether the statement inserts rows without naming their columns.
func fillsAllColumns(stmt *usersql.Statement) bool {
	if !stmt.At(stmt.Verb).Is("INSERT", "REPLACE") {
		return false
	}

	dataStart := slices.IndexFunc(stmt.Tokens, startsInsertedData)
	hasAssignments := stmt.At(dataStart).Is("SET")  // INSERT INTO t SET a = 1
	hasColumnList := stmt.At(dataStart - 1).Is(")") // INSERT INTO t (a) VALUES (1)
	return !hasAssignments && !hasColumnList
}

// startsInsertedData reports whether token is the keyword that follows an INSERT's table and optional column list.
// A SELECT counts at any depth, because it may be in parentheses.
func startsInsertedData(token usersql.Token) bool {
	return token.Is("SELECT") || (token.Depth == 0 && token.Is("VALUES", "VALUE", "SET"))
}

// findTables returns the tables that a statement may write to (its targets), and all the tables that it names. Either
// list can include names that aren't tables, such as aliases.
//
//	statement                                            written  named
//	INSERT INTO a SELECT y FROM b                        a        b, a
//	UPDATE a JOIN b ON ... SET x = (SELECT y FROM c)     a, b     c, a, b
func findTables(stmt *usersql.Statement) (written, named []usersql.TableName) {
	verb := stmt.At(stmt.Verb)
	var cursor clauseCursor
	for i, token := range stmt.Tokens {
		if i == stmt.Verb {
			// Every verb except SELECT is followed by the tables that it writes.
			cursor.inTargets = !verb.Is("SELECT")
			continue
		}
		cursor.advance(token)
		if !mayBeTableName(token) {
			continue
		}

		switch {
		case cursor.inTargets && !cursor.inSubquery() && mayStartTarget(stmt, i):
			written = append(written, stmt.QualifiedName(i))
			// Only UPDATE and DELETE can write to more than one table.
			cursor.inTargets = verb.Is("UPDATE", "DELETE")
		case followsFromOrJoin(stmt, i):
			named = append(named, stmt.QualifiedName(i))
		}
	}
	return written, append(named, written...)
}

// A clauseCursor tracks which part of a statement findTables has reached.
type clauseCursor struct {
	inTargets     bool // in the list of the tables to write, such as between UPDATE and SET
	subqueryDepth int  // the Depth of the outermost enclosing subquery, or 0 outside subqueries
}

func (c *clauseCursor) inSubquery() bool { return c.subqueryDepth != 0 }

func (c *clauseCursor) advance(token usersql.Token) {
	switch {
	case token.Depth == 0 && token.Is("SET", "WHERE", "ORDER", "RETURNING"):
		c.inTargets = false
	case token.Is("SELECT") && !c.inSubquery():
		c.subqueryDepth = token.Depth
	case token.Depth < c.subqueryDepth:
		// The subquery has ended.
		c.subqueryDepth = 0
	}
}

// verbModifiers can stand between a verb and its table, as in INSERT IGNORE INTO t.
var verbModifiers = []string{"LOW_PRIORITY", "HIGH_PRIORITY", "DELAYED", "QUICK", "IGNORE", "INTO", "FROM"}

func mayBeTableName(token usersql.Token) bool {
	isName := token.Kind == usersql.Word || token.Kind == usersql.Quoted
	return isName && !token.Is(verbModifiers...)
}

// mayStartTarget reports whether token i is where a table name can start, like a, b and c in UPDATE a, b JOIN c.
func mayStartTarget(stmt *usersql.Statement, i int) bool {
	previous := stmt.At(i - 1)
	followsVerb := i == stmt.Verb+1 || previous.Is(verbModifiers...)
	return followsVerb || followsFromOrJoin(stmt, i) || previous.Is(",", "(")
}

func followsFromOrJoin(stmt *usersql.Statement, i int) bool {
	return stmt.At(i-1).Is("FROM", "JOIN", "STRAIGHT_JOIN", "USING")
}

// requireStoredIn asks for the zone of the times that a statement seems to write to a DATETIME.
func (b *mysqlBinding) requireStoredIn(ctx context.Context, q Queryer, stmt *usersql.Statement) error {
	if !b.user.usesUTCByDefault(stmt) || stmt.Has("CONVERT_TZ") {
		return nil
	}
	zone, err := b.readZone(ctx, q)
	if err != nil || zone.isUTC() || utcName.MatchString(zone.name) {
		return err
	}

	writtenTables, _ := findTables(stmt)
	column, err := findUsedColumn(ctx, q, stmt, writtenTables, "datetime")
	if column == "" {
		return err
	}
	if zoneUse, err := b.findSessionZoneUse(ctx, q, stmt); err != nil || zoneUse != "" {
		return err // StoredIn would shift such a statement's times
	}
	return b.user.askForStoredIn(stmt.Params, zone)
}
