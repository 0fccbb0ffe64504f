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
const strictMode = "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE," +
	"ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"

// A mysqlSession records how a session differs from the settings that a flush needs: strictMode, UTC, utf8mb4 and no
// row limit. MySQL and MariaDB have no per-transaction settings, so each statement overrides the differences (see
// mysql_prefix.go).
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
		bytesPerArgument = 128     // well above the 40 bytes that an interpolated argument and its keywords can take
		escapingMargin   = 4       // values get a quarter of the packet, because escaping can double them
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
func readMySQLSession(ctx context.Context, q Queryer) (mysqlSession, error) {
	// The placeholder and its argument 0 are only there for wasSentPrepared.
	const text = "SELECT ?, @@version, @@sql_mode, @@time_zone, @@sql_select_limit, @@max_allowed_packet, " +
		"@@character_set_client, @@character_set_connection, @@character_set_results LIMIT 1"

	var session mysqlSession
	err := query(ctx, q, session.scanSettings, text, 0)
	return session, err
}

// scanSettings fills s from the row that readMySQLSession selects.
func (s *mysqlSession) scanSettings(rows *sql.Rows) error {
	var (
		ignored     any
		mode, zone  sql.NullString
		selectLimit uint64

		clientCharset, connectionCharset, resultsCharset sql.NullString
	)
	err := rows.Scan(&ignored, &s.version, &mode, &zone, &selectLimit, &s.maxPacket,
		&clientCharset, &connectionCharset, &resultsCharset)
	if err != nil {
		return err
	}

	s.prepares = wasSentPrepared(rows)
	s.nonUTCZone = zone.String != "+00:00"
	s.limitsRows = selectLimit != math.MaxUint64
	s.narrowCharset = resultsCharset.String != "utf8mb4"

	// The override must preserve NO_BACKSLASH_ESCAPES, because the driver escapes strings according to the mode of
	// the previous statement.
	if strings.Contains(mode.String, "NO_BACKSLASH_ESCAPES") {
		s.modeOverride = strictMode + ",NO_BACKSLASH_ESCAPES"
	} else if mode.String != strictMode {
		s.modeOverride = strictMode
	}

	return checkTextSettings(mode.String, clientCharset, connectionCharset, resultsCharset)
}

// wasSentPrepared reports whether the driver sent "SELECT ?" as a prepared statement. The server names the column
// after the text that it received: "?" in a prepared statement, or "0" if the driver interpolated the argument 0.
func wasSentPrepared(rows *sql.Rows) bool {
	names, _ := rows.Columns() // can't fail while rows is open
	return slices.Contains(names, "?")
}

// checkTextSettings rejects an sql_mode or character set that would alter strings.
func checkTextSettings(mode string, charsets ...sql.NullString) error {
	for _, set := range charsets {
		if set.Valid && !strings.HasPrefix(set.String, "utf8") {
			return fmt.Errorf("the connection uses character set %s, which would corrupt text: "+
				"connect with charset=utf8mb4", set.String)
		}
	}
	if strings.Contains(mode, "EMPTY_STRING_IS_NULL") {
		return fmt.Errorf("the connection uses sql_mode EMPTY_STRING_IS_NULL, which would store empty strings as NULL: "+
			"connect with sql_mode='%s'", strictMode)
	}
	return nil
}
