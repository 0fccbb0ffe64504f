package dialect

import (
	"context"
	"fmt"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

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
