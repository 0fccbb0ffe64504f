package dialect

import (
	"context"
	"errors"
	"fmt"
	"net"
	"reflect"
	"slices"
	"strconv"
	"strings"
)

// A Class says what an error means for its batch.
type Class int

// The classes.
const (
	Transient    Class = iota // the same batch may succeed later
	BadRow                    // a row is refused because of its values: find it, and park it
	BadReference              // a row refers to a missing row, or other rows still refer to it
	BadSchema                 // rows of this table fail until the database is changed
	Unclear                   // the error is no known trouble of the server: a row may be the cause
)

// String returns the name.
func (c Class) String() string {
	switch c {
	case BadRow:
		return "bad row"
	case BadReference:
		return "bad reference"
	case BadSchema:
		return "bad schema"
	case Unclear:
		return "unclear"
	}
	return "transient"
}

// Classify says what an error of a transaction means. code returns the error's SQLSTATE, MySQL
// number or SQLite primary code as text, or "" if it has none.
func (db *DB) Classify(err error, code func(error) string) Class {
	if errors.As(err, &unfitTable{}) {
		return BadSchema
	}
	if errors.Is(err, errValue) || errors.Is(err, errMerge) || errors.Is(err, errSeveralRows) || errors.Is(err, ErrSkipped) || lacksCharacter(err) {
		return BadRow
	}
	c := code(err)
	if c == "" {
		return classifyCodeless(err)
	}
	return db.server.classify(err, c)
}

// guessCode returns the code of an error as the usual drivers report it, or "". It only saves a useless attempt.
func guessCode(err error) string {
	var state interface{ SQLState() string }
	var coded interface{ Code() int }
	switch {
	case err == nil:
		return ""
	case errors.As(err, &state):
		return state.SQLState()
	case errors.As(err, &coded):
		return strconv.Itoa(coded.Code() & 0xff)
	}
	var number int
	if _, err := fmt.Sscanf(err.Error(), "Error %d", &number); err != nil {
		return ""
	}
	return strconv.Itoa(number)
}

// Parts of errors that a driver returns because it can't send an argument. It would fail again,
// so they must not pass for errors of the network.
var unsendable = []string{
	"failed to encode args[",        // pgx
	"packet for query is too large", // go-sql-driver/mysql: the value is larger than max_allowed_packet
	"sqlite: invalid driver.Value",  // modernc.org/sqlite
	"sql: converting argument",      // database/sql
}

func classifyCodeless(err error) Class {
	var network net.Error
	switch {
	case errors.Is(err, context.Canceled), errors.Is(err, context.DeadlineExceeded), errors.As(err, &network):
		return Transient
	}
	text := err.Error()
	if slices.ContainsFunc(unsendable, func(mark string) bool { return strings.Contains(text, mark) }) {
		return BadRow
	}
	return Transient
}

// classify uses the class of a SQLSTATE, and the whole SQLSTATE where that differs.
func (postgres) classify(err error, state string) Class {
	switch state {
	case "42501": // insufficient_privilege
		if deniesRow(err) {
			return BadRow
		}
	case "0A000": // feature_not_supported
		if serverRoutine(err) == "RevalidateCachedQuery" { // a column has a new type, and the driver prepares the query again
			return Transient
		}
	case "42P05", // duplicate_prepared_statement, behind a pooler
		"XX001", "XX002": // data_corrupted, index_corrupted
		return Transient
	case "23503", // foreign_key_violation
		"23001": // restrict_violation
		return BadReference
	case "54000": // program_limit_exceeded: a key that is too long for its index
		return BadRow
	case "55000": // object_not_in_prerequisite_state: such as a table without a replica identity
		return BadSchema
	}
	if len(state) != 5 {
		return Transient
	}
	switch state[:2] {
	case "22", "23", // data exception, integrity constraint violation
		"21",       // cardinality violation: rows of one batch that are equal for the database
		"27", "44", // triggered data change violation, WITH CHECK OPTION violation
		"P0": // an exception that a trigger raises
		return BadRow
	case "42", "28", "3D", "3F", // syntax or access rule, authorization, no such database, no such schema
		"0A", "2F", "38", "39", "54": // not supported, errors of functions, limits of the program
		return BadSchema
	case "08", "53", "57", "58", // connection, resources, operator intervention, system error
		"25", "26", "40", "55", "72", // state of the transaction or session, rollback, locks, snapshot too old
		"F0", "HV": // configuration file, another server
		return Transient
	}
	return Unclear // such as internal_error, with which hstore refuses a text, or a code that a trigger invents
}

// deniesRow tells the refusal of one row, by a policy or a trigger, from a missing right. Both have the same
// code, and the message may be in any language. But pgx and lib/pq also name the server's routine.
func deniesRow(err error) bool {
	routine := serverRoutine(err)
	return routine == "ExecWithCheckOptions" || routine == "exec_stmt_raise" || strings.Contains(err.Error(), "violates row-level security")
}

// serverRoutine returns the routine of PostgreSQL that has reported an error, or "".
func serverRoutine(err error) string {
	for ; err != nil; err = errors.Unwrap(err) {
		if v := reflect.Indirect(reflect.ValueOf(err)); v.Kind() == reflect.Struct && v.FieldByName("Routine").IsValid() {
			return v.FieldByName("Routine").String()
		}
	}
	return ""
}

// Parts of the errors of MySQL and MariaDB about an argument that a column's character set can't hold. In a
// condition, that is a conflict with the collation of the argument, which they call COERCIBLE.
var unconvertibleText = []string{",COERCIBLE)", "Error 1271 ", "Error 3854 ", "Error 3988 "}

// lacksCharacter reports whether the database has refused a text that its encoding can't hold.
func lacksCharacter(err error) bool {
	var state interface{ SQLState() string }
	if errors.As(err, &state) {
		return state.SQLState() == "22P05" // untranslatable_character
	}
	return err != nil && slices.ContainsFunc(unconvertibleText, func(mark string) bool { return strings.Contains(err.Error(), mark) })
}

func (mysql) classify(err error, number string) Class {
	switch number {
	case "1105": // "unknown error", with which MariaDB refuses a value of a prepared statement
		if strings.Contains(err.Error(), "max_allowed_packet") {
			return BadRow
		}
		return Unclear
	case "1216", "1217", "1451", "1452": // foreign keys, in both directions
		return BadReference
	case "1048", "1263", // NULL
		"1022", "1062", "1169", "1586", "1761", "1762", // a duplicate
		"1264", "1265", "1292", "1366", "1367", "1406", "1411", "1441", "1525", "1690", // out of range, cut, malformed
		"1300", "1977", "3140", "3141", "3988", "4079", // character sets, JSON
		"1416",                 // no geometry
		"1118", "1153", "1301", // too large: the row, the packet, a result
		"1526", "1748", // no partition for it
		"1369", "3819", "4025", // CHECK OPTION, CHECK of MySQL, CHECK of MariaDB
		"1644": // a trigger's SIGNAL
		return BadRow
	case "1044", "1045", "1142", "1143", "1227", "1370", "1698", // rights
		"1049", "1051", "1054", "1109", "1146", "1305", "1932", // no such database, column, table, function
		"1064", "1110", "1136", "1235", "1267", "1270", "1271", "1295", // the statement
		"1288", "1347", "1348", "1356", "1362", "1364", "1471", "1906", "3105", // a view, a generated column, a column without default
		"1030", "1031", "1286": // the storage engine
		return BadSchema
	case "1020", "1205", "1206", "1213", "1223", "1412", "1613", "1614", "1615", "1689", "3101", "3572", // locks, deadlocks, a table that changes
		"1040", "1043", "1047", "1053", "1077", "1079", "1080", "1129", "1130", "1135", "1152", "1184", "1203", "1226", "1927", "3168", "3169", "4031", // the connection
		"1154", "1155", "1156", "1157", "1158", "1159", "1160", "1161", // the network
		"1015", "1021", "1023", "1024", "1026", "1028", "1037", "1038", "1041", "1114", "1461", "1637", "1878", "3019", // disk, memory, limits of the server
		"1034", "1035", "1194", "1195", "1712", // a damaged file
		"1180", "1181", "1243", "1402", "3100", // the transaction, a pooler, other nodes
		"1290", "1792", "1836", // read-only: a failover is going on
		"1317", "1969", "3024": // interrupted, or out of time
		return Transient
	}
	if len(number) < 4 || number[0] == '2' { // of the system, or of the client
		return Transient
	}
	return Unclear // such as a number that a trigger invents
}

func (sqlite) classify(err error, code string) Class {
	switch code {
	case "19": // CONSTRAINT, also for a type that a STRICT table refuses
		if strings.Contains(err.Error(), "FOREIGN KEY") {
			return BadReference
		}
		return BadRow
	case "18", "20": // TOOBIG, MISMATCH
		return BadRow
	case "3", "23", "25", "26": // PERM, AUTH, RANGE, NOTADB
		return BadSchema
	case "1": // ERROR, also of a function that a trigger, an index or a column calls
		text := err.Error()
		if slices.ContainsFunc(badStatement, func(mark string) bool { return strings.Contains(text, mark) }) {
			return BadSchema
		}
		return Unclear
	case "2", "4", "12", "16", "24": // INTERNAL, ABORT, NOTFOUND, EMPTY, FORMAT
		return Unclear
	}
	return Transient
}

// Parts of errors about statements that SQLite can't run, whatever the values. They are always in English.
var badStatement = []string{"no such", "has no column", "syntax error", "ON CONFLICT clause", "cannot modify", "malformed database schema"}
