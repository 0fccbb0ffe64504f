package dialect

import (
	"cmp"
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// MySQL error numbers that get specific handling.
const (
	mysqlAutoIncrementRange   = "167"
	mysqlBadNull              = "1048"
	mysqlColumnOutOfRange     = "1264"
	mysqlDataTruncated        = "1265"
	mysqlReadOnlyOption       = "1290"
	mysqlTruncatedValue       = "1292"
	mysqlIncorrectValue       = "1366"
	mysqlDataTooLong          = "1406"
	mysqlResultOutOfRange     = "1690"
	mysqlReadOnlyTransaction  = "1792"
	mysqlReadOnlyMode         = "1836"
	mysqlInvalidJSON          = "3140"
	mysqlImpossibleConversion = "3988"
)

// lacksCharacter reports whether a string was rejected because a column's character set can't represent it. For an
// argument in a WHERE clause, the servers report this as a conflict with a COERCIBLE collation.
func (mysql) lacksCharacter(err error) bool {
	return errorContains(err,
		",COERCIBLE)",
		"Error 1271 ", // a collation conflict that doesn't name its operands
		"Error 3854 ", // a failed conversion
		"Error "+mysqlImpossibleConversion+" ",
	)
}

// classify decides by the error number. However, a trigger can reject a row with any number, so an error from SIGNAL
// is no evidence that the server or the schema is at fault.
func (s mysql) classify(err error, code string) Class {
	class := s.classifyNumber(err, code)
	isReadOnly := code == mysqlReadOnlyOption || code == mysqlReadOnlyTransaction || code == mysqlReadOnlyMode
	asksForRetry := isReadOnly || slices.Contains(mysqlFacts.busyCodes, code)
	if class.stopsOtherRows() && s.isSignaled(err, code) && !asksForRetry {
		return Unclear
	}
	return class
}

// isSignaled reports whether an error has a SQLSTATE that only a SIGNAL statement would combine with its number.
func (s mysql) isSignaled(err error, code string) bool {
	state := s.findState(err)
	if isSystemOrClientCode(code) && code != mysqlAutoIncrementRange {
		// These are general errors, although a proxy may report one as a connection exception.
		return state != "" && state != "HY000" && !strings.HasPrefix(state, "08")
	}
	return strings.HasPrefix(state, "45") // unhandled user-defined exception
}

// findState returns the SQLSTATE in a message such as "Error 1062 (23000): Duplicate entry", or "" if there is none.
func (mysql) findState(err error) (state string) {
	for ; err != nil && state == ""; err = errors.Unwrap(err) {
		var number int
		_, _ = fmt.Sscanf(err.Error(), "Error %d (%5s)", &number, &state)
	}
	return state
}

// classifyNumber looks up a server error number in the lists below.
func (mysql) classifyNumber(err error, code string) Class {
	const unknownError = "1105"

	switch {
	case code == unknownError && errorContains(err, "max_allowed_packet"):
		// This is how MariaDB rejects an oversized value in a prepared statement.
		return BadRow
	case slices.Contains(mysqlReferenceErrors, code):
		return BadReference
	case slices.Contains(mysqlRowErrors, code):
		return BadRow
	case slices.Contains(mysqlSchemaErrors, code):
		return BadSchema
	case slices.Contains(mysqlTransientErrors, code), isSystemOrClientCode(code):
		return Transient
	}
	return Unclear // such as a number that a trigger invents
}

// isSystemOrClientCode reports whether a code is empty, is in the range of the operating system or the client, or
// comes from a proxy.
func isSystemOrClientCode(code string) bool {
	number, _ := strconv.Atoi(code) // 0 if there is none
	return number < 1000 || (number >= 2000 && number < 3000) || slices.Contains(mysqlProxyErrors, code)
}

// mysqlProxyErrors mean that ProxySQL (900x) or RDS Proxy (9501) has no connection to the server.
var mysqlProxyErrors = []string{"9001", "9002", "9004", "9501"}

// mysqlReferenceErrors are foreign key violations: a parent row is missing, or is still referenced.
var mysqlReferenceErrors = []string{"1216", "1217", "1451", "1452"}

// mysqlRowErrors are caused by the values of a row.
var mysqlRowErrors = []string{
	// NULL
	mysqlBadNull, "1263",
	// A duplicate
	"1022", "1062", "1169", "1586", "1761", "1762",
	// Out of range, truncated, malformed
	mysqlColumnOutOfRange, mysqlDataTruncated, mysqlTruncatedValue, mysqlIncorrectValue,
	mysqlDataTooLong, mysqlResultOutOfRange, "1367", "1411", "1441", "1525",
	// Character sets, JSON
	"1300", "1977", mysqlInvalidJSON, "3141", mysqlImpossibleConversion, "4079",
	// An invalid geometry value
	"1416",
	// Too large: the row, the packet, a result
	"1118", "1153", "1301",
	// No partition for it
	"1526", "1748",
	// CHECK OPTION, CHECK of MySQL, CHECK of MariaDB
	"1369", "3819", "4025",
	// A trigger's SIGNAL
	"1643", "1644",
}

// mysqlSchemaErrors persist until the database is changed.
var mysqlSchemaErrors = []string{
	// Privileges
	"1044", "1045", "1142", "1143", "1227", "1370", "1698",
	// No such database, column, table, function
	"1049", "1051", "1054", "1109", "1146", "1305", "1932",
	// Invalid or unsupported SQL, conflicting collations
	"1052", "1064", "1110", "1136", "1235", "1267", "1270", "1271", "1295",
	// A view, a generated column, a column without default
	"1288", "1347", "1348", "1356", "1362", "1364", "1423", "1471", "1906", "3105",
	// A trigger that writes to its own table, or whose definer doesn't exist
	"1442", "1449",
	// No auto-increment values are left
	mysqlAutoIncrementRange, "1467",
	// The storage engine
	"1030", "1031", "1286",
}

// mysqlTransientErrors may be gone when the batch is retried.
var mysqlTransientErrors = []string{
	// Locks, deadlocks, a table that changes
	"1020", "1205", "1206", "1213", "1223", "1412", "1613", "1614", "1615", "1689",
	"3101", "3572",
	// The connection
	"1040", "1043", "1047", "1053", "1077", "1079", "1080", "1129", "1130", "1135",
	"1152", "1184", "1203", "1226", "1927", "3032", "3168", "3169", "4031",
	// The network
	"1154", "1155", "1156", "1157", "1158", "1159", "1160", "1161",
	// Disk, memory, limits of the server
	"1015", "1021", "1023", "1024", "1026", "1028", "1037", "1038", "1041", "1114",
	"1461", "1637", "1878", "3019",
	// A damaged file
	"1034", "1035", "1194", "1195", "1712",
	// The transaction, a pooler, other nodes
	"1180", "1181", "1243", "1402", "3100",
	// Read-only: a failover is going on
	mysqlReadOnlyOption, mysqlReadOnlyTransaction, mysqlReadOnlyMode, "1036", "1874",
	// Interrupted, or out of time
	"1317", "1969", "3024",
}

// findCause returns readOnlyCause if the server is read-only, and otherwise "".
func (mysql) findCause(ctx context.Context, q Queryer, err error, code string) string {
	switch code {
	case mysqlReadOnlyOption, mysqlReadOnlyTransaction, mysqlReadOnlyMode:
		return readOnlyCause
	}
	// go-sql-driver/mysql may close a connection that can't write, without saying why.
	if errors.Is(err, driver.ErrBadConn) && isReadOnly(ctx, q) {
		return readOnlyCause
	}
	return ""
}

// isReadOnly asks the server whether it is read-only. It returns false if the query fails.
func isReadOnly(ctx context.Context, q Queryer) bool {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	const text = "SELECT @@global.read_only NOT IN ('0', 'OFF') OR @@global.innodb_read_only"
	readOnly, err := queryValue[bool](ctx, q, text)
	return err == nil && readOnly
}

// explainRejection identifies the column that caused an error, and explains why it rejected its value.
func (s mysql) explainRejection(
	ctx context.Context, q Queryer, p *plan, rows [][]any, rejection error, code string,
) (column, reason string) {
	// An upsert fails on purpose if a unique index leads it to a row with a different key.
	if hitOtherKey(rejection, code) {
		return "", s.explainOtherKey(ctx, q, p)
	}

	blamed := findBlamedColumn(p, rows, rejection, code)

	// Adding 100 to a stored 100 overflows a TINYINT, although the value itself fits. If no column was found,
	// blamed.info is nil, and explainSum considers every column with a delta.
	if code == mysqlColumnOutOfRange || code == mysqlResultOutOfRange {
		if column, reason := explainSum(p, rows, blamed.info); reason != "" {
			return column, reason
		}
	}
	if blamed.info == nil {
		return "", ""
	}
	return p.columns[blamed.index].Name, blamed.explain(rows, code)
}

// explainOtherKey names the unique indexes in which another row can have the same values.
func (s mysql) explainOtherKey(ctx context.Context, q Queryer, p *plan) string {
	const unknownIndex = "a row with a different key has the same values in a unique index"
	info := newTableInfo(s, p.table)
	if err := s.readIndexes(ctx, q, info); err != nil {
		return unknownIndex
	}

	var names []string
	for _, index := range info.unique {
		// Rows with different keys can't conflict in the index on the key itself.
		isOnKey := len(index.columns) == len(p.table.Key) && p.hasInKey(index.columns...)
		if !isOnKey {
			names = append(names, fmt.Sprintf("%q on (%s)", index.name, commaList(index.columns)))
		}
	}
	if len(names) == 0 {
		return unknownIndex
	}
	return "a row with a different key has the same values in the unique index " +
		strings.Join(names, " or ") + ": change one of the two"
}

// A blamedColumn is the column that caused an error. Its info is nil if the column is unknown.
type blamedColumn struct {
	index int // in plan.columns
	info  *columnInfo
}

// explain says why the column rejected its value. It shows the value if only one row was written.
func (c blamedColumn) explain(rows [][]any, code string) string {
	shown := "a value"
	if len(rows) == 1 && c.index < len(rows[0]) {
		rejected := rows[0][c.index]
		if isAbsent(rejected) && c.info.isNotNull {
			return "the value is missing, but the column is NOT NULL: " +
				"insert the row and retry, or write this field together with the others"
		}
		shown = value.Show(rejected)
	}

	charset := characterSet(c.info)
	mayBeCharsetError := code == mysqlIncorrectValue || code == mysqlImpossibleConversion
	if mayBeCharsetError && charset != "utf8mb4" {
		return fmt.Sprintf("%s contains a character that %s can't store: convert the column to utf8mb4",
			shown, charset)
	}
	return fmt.Sprintf("%s does not fit into %s: fix the value", shown, c.info.typ)
}

// findBlamedColumn returns the column that caused an error, if it can be identified.
func findBlamedColumn(p *plan, rows [][]any, rejection error, code string) (blamed blamedColumn) {
	if code == mysqlImpossibleConversion {
		return findUnconvertibleColumn(p, rows, rejection)
	}

	// The value may have been rejected by this package, before it reached the server.
	if columnErr, ok := errors.AsType[columnError](rejection); ok {
		blamed.info = p.findColumn(columnErr.column)
		blamed.index = slices.IndexFunc(p.columns, func(c Column) bool { return c.Name == columnErr.column })
		return blamed
	}

	if slices.Contains(mysqlColumnErrors, code) {
		return findNamedColumn(p, rejection.Error())
	}
	return blamedColumn{}
}

// mysqlColumnErrors are the errors whose message names a column.
var mysqlColumnErrors = []string{
	mysqlBadNull, mysqlColumnOutOfRange, mysqlDataTruncated, mysqlTruncatedValue,
	mysqlIncorrectValue, mysqlDataTooLong, mysqlResultOutOfRange, mysqlInvalidJSON,
}

// findNamedColumn returns the column that a server's message names. The message may be in any language, so it
// looks for the last quoted column name, as in "Data too long for column 'title' at row 1".
func findNamedColumn(p *plan, message string) (blamed blamedColumn) {
	lastOffset := -1
	for i, mapped := range p.columns {
		dbColumn := p.codecs[i].column // nil if the column doesn't exist, or the catalog hasn't been read
		offset := lastIndexOfQuoted(message, mapped.Name)
		if dbColumn != nil && offset > lastOffset {
			blamed = blamedColumn{index: i, info: dbColumn}
			lastOffset = offset
		}
	}
	return blamed
}

// lastIndexOfQuoted is like strings.LastIndex, for a column name in any kind of quotes.
func lastIndexOfQuoted(message, name string) int {
	return max(
		strings.LastIndex(message, "'"+name+"'"),
		strings.LastIndex(message, "`"+name+"`"),
		strings.LastIndex(message, strconv.Quote(name)),
		strings.LastIndex(message, "."+name+"'"), // qualified with its table
	)
}

// findUnconvertibleColumn returns the column that caused mysqlImpossibleConversion. The error only names a character
// set, such as latin1, so this succeeds if exactly one latin1 column was sent a character that latin1 may lack.
func findUnconvertibleColumn(p *plan, rows [][]any, rejection error) blamedColumn {
	var candidates []blamedColumn
	for i := range p.columns {
		dbColumn := p.codecs[i].column
		if dbColumn == nil {
			continue
		}

		// The message contains the character set as the prefix of a collation, such as latin1_swedish_ci.
		charset := characterSet(dbColumn)
		isNamed := errorContains(rejection, " "+charset+"_")
		if isNamed && hasRuneAbove(rows, i, maxSafeRune(charset)) {
			candidates = append(candidates, blamedColumn{index: i, info: dbColumn})
		}
	}

	if len(candidates) != 1 {
		return blamedColumn{}
	}
	return candidates[0]
}

// maxSafeRune returns the rune up to which a character set is known to have every character.
func maxSafeRune(charset string) rune {
	switch charset {
	case "utf8mb4":
		return utf8.MaxRune
	case "utf8mb3":
		return maxBMPRune
	}
	return utf8.RuneSelf - 1 // every character set has ASCII
}

// hasRuneAbove reports whether column i of any row contains a rune above limit.
func hasRuneAbove(rows [][]any, i int, limit rune) bool {
	for _, row := range rows {
		if i >= len(row) {
			continue
		}
		text, _ := row[i].(string)
		if strings.ContainsFunc(text, func(r rune) bool { return r > limit }) {
			return true
		}
	}
	return false
}

// characterSet returns a column's character set. Non-text columns count as utf8mb4, since they restrict no
// characters.
func characterSet(c *columnInfo) string {
	set, _, _ := strings.Cut(c.collation, "_")
	if set == "utf8" {
		return "utf8mb3"
	}
	return cmp.Or(set, "utf8mb4")
}
