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
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// mysql is MySQL or MariaDB, with InnoDB. It writes with statements of many rows.
type mysql struct {
	valueLists
	isMariaDB bool
	session   mysqlSession // known only in a tableInfo
}

var mysqlFacts = facts{
	syntax: usersql.Syntax{
		HashComments: true, DashesNeedSpace: true, ExecutableComments: []string{"/*!", "/*M!"},
		BacktickQuotes: true, BackslashEscapes: true, CommittingCalls: true,
	},

	readsUncommitted: true,

	types:        mysqlTypes,
	versionTypes: []string{"bigint", "decimal"},
	automaticID:  "BIGINT NOT NULL AUTO_INCREMENT",
	newUUID:      "UUID()",
	tableOptions: " ENGINE=InnoDB",

	jobType: "VARBINARY(200)", positionType: "VARBINARY(80)", bytesType: "MEDIUMBLOB", timeType: "DATETIME(6)",
	now:           "UTC_TIMESTAMP(6)",
	insertNewRows: "INSERT IGNORE %[1]s",
	addKey:        "ALTER TABLE %s ADD PRIMARY KEY (%s)",

	countsOnlyChanges: true,
	cannotLeaveRows:   true, // that needs the right to update them, or ignores other errors too

	missingRightCodes: []string{"1142", "1143"},
	busyCodes:         []string{"1205", "1213", "3572"},         // a timeout of a lock, a deadlock, NOWAIT
	duplicateCodes:    []string{"1062", "1586", "1366", "1690"}, // the last two are also those of hitOtherKey
	timeoutCodes:      []string{"1969", "3024"},                 // max_statement_time, max_execution_time
	unsendableMark:    "packet for query is too large",          // go-sql-driver/mysql, for a value above max_allowed_packet

	agesQuery: `SELECT TABLE_NAME, TIMESTAMPDIFF(SECOND, CREATE_TIME, NOW()) FROM information_schema.TABLES
WHERE TABLE_SCHEMA = DATABASE() AND CREATE_TIME IS NOT NULL AND TABLE_NAME IN (%s)` + allRows,

	tablesQuery: `SELECT TABLE_NAME FROM information_schema.TABLES
WHERE TABLE_SCHEMA = DATABASE() AND TABLE_TYPE <> 'VIEW' ORDER BY 1` + allRows,
}

var mysqlTypes = map[string]baseType{
	"tinyint": {value.Int64, integerFamily, 8}, "smallint": {value.Int64, integerFamily, 16}, "mediumint": {value.Int64, integerFamily, 24},
	"int": {value.Int64, integerFamily, 32}, "bigint": {value.Int64, integerFamily, 64}, "year": {kind: value.Int64}, "bit": {value.Int64, bitFamily, 0},
	"decimal": {value.Decimal, decimalFamily, 0}, "float": {value.Float64, floatFamily, 6}, "double": {value.Float64, floatFamily, 15},
	"char": {family: characterFamily}, "varchar": {family: characterFamily}, "uuid": {kind: value.UUID},
	"tinytext": {value.Text, byteFamily, 1<<8 - 1}, "text": {value.Text, byteFamily, 1<<16 - 1}, "mediumtext": {value.Text, byteFamily, 1<<24 - 1},
	"tinyblob": {value.Bytes, byteFamily, 1<<8 - 1}, "blob": {value.Bytes, byteFamily, 1<<16 - 1}, "mediumblob": {value.Bytes, byteFamily, 1<<24 - 1},
	"longblob": {kind: value.Bytes}, "binary": {value.Bytes, byteFamily, 0}, "varbinary": {value.Bytes, byteFamily, 0},
	"date": {value.Date, dateFamily, 0}, "time": {family: timeOfDayFamily},
	"datetime": {value.Timestamp, datetimeFamily, 0}, "timestamp": {value.Timestamp, datetimeFamily, 0},
	"json": {value.JSON, floatJSONFamily, 0}, // of MySQL: MariaDB's is a text
}

func (mysql) facts() *facts { return &mysqlFacts }

func (mysql) quote(name string) string { return "`" + name + "`" }

// encodeArgument returns a value as the driver gets it. DATETIME has no time zone and is always
// UTC here. It is sent as a text, which no setting of the driver or session changes.
func (mysql) encodeArgument(v any) any {
	switch v := v.(type) {
	case time.Time:
		return v.UTC().Format("2006-01-02 15:04:05.000000")
	case localTime:
		return v.at.Format("2006-01-02 15:04:05.000000")
	case Unreadable:
		return v.raw
	}
	return v
}

// strictMode makes MySQL and MariaDB refuse values that they would change, also a 0 for an
// AUTO_INCREMENT column. It is in the order in which the servers report it.
const strictMode = "NO_AUTO_VALUE_ON_ZERO,STRICT_ALL_TABLES,NO_ZERO_IN_DATE,NO_ZERO_DATE,ERROR_FOR_DIVISION_BY_ZERO,NO_ENGINE_SUBSTITUTION"

// A mysqlSession says how the sessions of MySQL or MariaDB differ from those that package sqlfence asks for.
// These servers have no settings for one transaction, so each statement makes up for the difference.
type mysqlSession struct {
	mode        string // the sql_mode that statements need, or "" if the session has it
	otherZone   bool
	limitsRows  bool // sql_select_limit is set
	narrowTexts bool // results are not in utf8mb4
	maxPacket   int  // max_allowed_packet, or 0 if it is not known
	prepares    bool // the driver prepares a statement with arguments, instead of putting them into its text
	version     string
}

var mariaDBBeforeSkipLocked = regexp.MustCompile(`^10\.[0-5]\.`)

// capacity returns limits with which a statement fits into a packet, also if the driver puts the arguments into its text.
// There, a value can double, and an argument can take 40 bytes with its keywords. The servers accept 65,535 arguments.
// More than a MiB would cost the worker's memory, and save little.
func (s mysqlSession) capacity() capacity {
	const smallPacket = 1 << 20
	packet := cmp.Or(s.maxPacket, smallPacket)
	return capacity{arguments: min(packet/128, 65000), bytes: min(packet/4, 1<<20)}
}

func (s mysql) readSession(ctx context.Context, q Queryer, info *tableInfo) (err error) {
	s.session, err = readMySQLSession(ctx, q)
	info.server = s
	info.lacksSkipLocked = mariaDBBeforeSkipLocked.MatchString(s.session.version)
	return err
}

// readMySQLSession returns an error for settings that no statement can override.
func readMySQLSession(ctx context.Context, q Queryer) (session mysqlSession, err error) {
	err = query(ctx, q, func(rows *sql.Rows) error {
		var mode, zone, client, connection, results sql.NullString
		var limit uint64
		if err := rows.Scan(new(any), &session.version, &mode, &zone, &limit, &session.maxPacket, &client, &connection, &results); err != nil {
			return err
		}
		names, _ := rows.Columns() // it fails only after the last row
		session.prepares = slices.Contains(names, "?")
		session.otherZone = zone.String != "+00:00"
		session.limitsRows = limit != math.MaxUint64
		session.narrowTexts = results.String != "utf8mb4"
		if strings.Contains(mode.String, "NO_BACKSLASH_ESCAPES") { // a driver quotes texts by the mode of the last statement
			session.mode = strictMode + ",NO_BACKSLASH_ESCAPES"
		} else if mode.String != strictMode {
			session.mode = strictMode
		}
		for _, set := range []sql.NullString{client, connection, results} {
			if set.Valid && !strings.HasPrefix(set.String, "utf8") {
				return fmt.Errorf("the connection has the character set %s, which would change texts: open the database with charset=utf8mb4", set.String)
			}
		}
		if strings.Contains(mode.String, "EMPTY_STRING_IS_NULL") {
			return fmt.Errorf("the connection has the sql_mode EMPTY_STRING_IS_NULL, which would change texts: open the database with sql_mode='%s'", strictMode)
		}
		return nil
	}, "SELECT ?, @@version, @@sql_mode, @@time_zone, @@sql_select_limit, @@max_allowed_packet, "+
		"@@character_set_client, @@character_set_connection, @@character_set_results LIMIT 1", 0)
	return session, err
}

// beginStatement returns the verb of a statement, with the settings that the session lacks.
func (s mysql) beginStatement(p *plan, verb string) string {
	if verb == "SELECT" {
		return s.beginWithLock(p, verb, noLock)
	}
	return s.beginWithLock(p, verb, updateLock)
}

// beginWithLock is beginStatement for a statement that takes a lock on rows, or has further settings.
func (s mysql) beginWithLock(p *plan, verb string, lock rowLock, settings ...string) string {
	var hints []string
	if s.session.mode != "" {
		settings = append(settings, "sql_mode = '"+s.session.mode+"'")
	}
	if p.zone.name != "" && verb != "SELECT" {
		settings = append(settings, "time_zone = '"+p.zone.name+"'")
	} else if s.session.otherZone && p.hasZonedColumn() {
		settings = append(settings, "time_zone = '+00:00'")
	}
	if s.session.limitsRows {
		settings = append(settings, "sql_select_limit = 9223372036854775807")
	}
	if lock != noLock && !p.readAt.IsZero() {
		limits := s.waitSettings(p.limits.lockWait)
		if lock == freeLock { // MariaDB fails with error 1180 if it skips a row while it may not wait for rows
			limits = limits[:1]
		}
		settings = append(settings, limits...)
		if s.isMariaDB && p.limits.maxTime > 0 {
			settings = append(settings, fmt.Sprint("max_statement_time = ", p.limits.maxTime.Seconds()))
		}
		if verb == "SELECT" && p.limits.lockWait > 0 {
			hints = append(hints, maxExecutionTime(p.limits.lockWait))
		}
		if verb != "INSERT" { // a scan of a small table would wait for rows that the statement does not want
			hints = append(hints, "INDEX("+s.quote(p.table.Name[strings.Index(p.table.Name, ".")+1:])+")")
		}
	}
	prefix, hint := s.formatSettings(settings, hints...)
	return prefix + verb + hint + " "
}

// formatSettings returns what has to stand before a statement and after its verb, so that it runs with these settings.
// Only MySQL gets the further hints.
func (s mysql) formatSettings(settings []string, hints ...string) (prefix, hint string) {
	switch {
	case s.isMariaDB && len(settings) > 0:
		return "SET STATEMENT " + list(settings) + " FOR ", ""
	case s.isMariaDB || len(settings)+len(hints) == 0:
		return "", ""
	}
	for _, setting := range settings {
		hints = append(hints, "SET_VAR("+setting+")")
	}
	return "", " /*+ " + strings.Join(hints, " ") + " */"
}
