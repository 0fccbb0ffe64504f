package dialect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// chooseSettings returns the settings that a user's statement needs and the worker's session lacks: strict mode, and
// the time zone of the application's NOW(). It rejects a statement that the session would misinterpret.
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
	for _, i := range stmt.Params {
		param := &b.user.params[i]
		if param.Type.Kind == value.Timestamp && param.StoredIn == nil {
			return true
		}
	}
	return false
}

// findSessionZoneUse describes a function or column in stmt that interprets times in the session's zone, or returns
// "".
func (mysql) findSessionZoneUse(ctx context.Context, q Queryer, stmt *usersql.Statement) (string, error) {
	if stmt.Has("UNIX_TIMESTAMP") {
		return "UNIX_TIMESTAMP", nil
	}

	const text = "SELECT column_name FROM information_schema.columns" + whereTableName +
		" AND data_type = 'timestamp'" + unlimited
	_, tables := findTables(stmt)
	for _, table := range tables {
		timestampColumns, err := queryColumn[string](ctx, q, text, table.Schema, table.Name)
		if err != nil {
			return "", err
		}
		for _, column := range timestampColumns {
			if hasTokenNamed(stmt, column) || fillsAllColumns(stmt) {
				return fmt.Sprintf("a TIMESTAMP column such as %q", column), nil
			}
		}
	}
	return "", nil
}

func hasTokenNamed(stmt *usersql.Statement, name string) bool {
	for _, token := range stmt.Tokens {
		if strings.EqualFold(token.Name(), name) {
			return true
		}
	}
	return false
}
