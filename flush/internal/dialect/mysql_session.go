package dialect

import (
	"cmp"
	"context"
	"database/sql"
	"fmt"
	"math"
	"regexp"
	"slices"
	"strings"
)

// strictMode makes MySQL and MariaDB reject values instead of altering them, and store a 0 in an AUTO_INCREMENT
// column as is. The modes are in the order in which the servers report them.
const strictMode = "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"

// A mysqlSession records how a session differs from the settings that package sqlfence asks for. MySQL and MariaDB
// have no per-transaction settings, so each statement overrides the differences.
type mysqlSession struct {
	modeOverride  string // the sql_mode that statements need, or "" if the session has it
	nonUTCZone    bool   // time_zone is not +00:00
	limitsRows    bool   // sql_select_limit is set
	narrowCharset bool   // results are not in utf8mb4
	maxPacket     int    // max_allowed_packet, or 0 if it is not known
	prepares      bool   // the driver uses prepared statements instead of interpolating arguments
	version       string
}

// needsMode reports whether statements must override the session's sql_mode.
func (s mysqlSession) needsMode() bool { return s.modeOverride != "" }

// mariaDBBeforeSkipLocked matches the versions 10.0 to 10.5. MariaDB added SKIP LOCKED in 10.6.
var mariaDBBeforeSkipLocked = regexp.MustCompile(`^10\.[0-5]\.`)

// capacity returns limits that keep a statement within max_allowed_packet, even if the driver interpolates
// arguments.
func (s mysqlSession) capacity() capacity {
	const (
		assumedPacket    = 1 << 20
		bytesPerArgument = 128     // an interpolated argument and its keywords can take 40 bytes
		escapingMargin   = 4       // escaping can double a value
		maxArguments     = 65000   // the servers accept 65,535
		maxBytes         = 1 << 20 // larger statements cost memory and save little time
	)
	packet := cmp.Or(s.maxPacket, assumedPacket)
	return capacity{
		arguments: min(packet/bytesPerArgument, maxArguments),
		bytes:     min(packet/escapingMargin, maxBytes),
	}
}

// readSession replaces info.server with a copy of s that knows the session's settings.
func (s mysql) readSession(ctx context.Context, q Queryer, info *tableInfo) (err error) {
	s.session, err = readMySQLSession(ctx, q)
	if err != nil {
		return err
	}
	info.server = s
	info.lacksSkipLocked = mariaDBBeforeSkipLocked.MatchString(s.session.version)
	return nil
}

// readMySQLSession reads the session's settings. It fails if one is harmful and can't be overridden per statement.
func readMySQLSession(ctx context.Context, q Queryer) (session mysqlSession, err error) {
	err = query(ctx, q, func(rows *sql.Rows) error {
		var mode, zone, client, connection, results sql.NullString
		var limit uint64
		if err := rows.Scan(new(any), &session.version, &mode, &zone, &limit, &session.maxPacket, &client, &connection, &results); err != nil {
			return err
		}
		// The query starts with SELECT ?, and the server names that column after the text it received: "?" in a
		// prepared statement, or "0" if the driver interpolated the argument. Columns can't fail while rows is open.
		names, _ := rows.Columns()
		session.prepares = slices.Contains(names, "?")
		session.nonUTCZone = zone.String != "+00:00"
		session.limitsRows = limit != math.MaxUint64
		session.narrowCharset = results.String != "utf8mb4"
		// The override must preserve NO_BACKSLASH_ESCAPES, because the driver escapes strings according to the mode of
		// the previous statement.
		if strings.Contains(mode.String, "NO_BACKSLASH_ESCAPES") {
			session.modeOverride = strictMode + ",NO_BACKSLASH_ESCAPES"
		} else if mode.String != strictMode {
			session.modeOverride = strictMode
		}
		return checkTextSettings(mode.String, client, connection, results)
	}, "SELECT ?, @@version, @@sql_mode, @@time_zone, @@sql_select_limit, @@max_allowed_packet, "+
		"@@character_set_client, @@character_set_connection, @@character_set_results LIMIT 1", 0)
	return session, err
}

// checkTextSettings rejects an sql_mode or character set that would alter strings.
func checkTextSettings(mode string, charsets ...sql.NullString) error {
	for _, set := range charsets {
		if set.Valid && !strings.HasPrefix(set.String, "utf8") {
			return fmt.Errorf("the connection uses character set %s, which would corrupt text: connect with charset=utf8mb4", set.String)
		}
	}
	if strings.Contains(mode, "EMPTY_STRING_IS_NULL") {
		return fmt.Errorf("the connection uses sql_mode EMPTY_STRING_IS_NULL, which would store empty strings as NULL: connect with sql_mode='%s'", strictMode)
	}
	return nil
}
