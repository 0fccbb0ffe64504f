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

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// guessCode extracts the number from a message such as "Error 1062 (23000): Duplicate entry", or returns "".
func (mysql) guessCode(err error) string {
	var number int
	if _, scanErr := fmt.Sscanf(fmt.Sprint(err), "Error %d", &number); scanErr != nil {
		return ""
	}
	return strconv.Itoa(number)
}

// MySQL error numbers that get a specific explanation.
const (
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

// mysqlColumnErrors are the errors whose message names a column.
var mysqlColumnErrors = []string{
	mysqlBadNull, mysqlColumnOutOfRange, mysqlDataTruncated, mysqlTruncatedValue,
	mysqlIncorrectValue, mysqlDataTooLong, mysqlResultOutOfRange, mysqlInvalidJSON,
}

// lacksCharacter reports whether a string was rejected because a column's character set can't represent it. For an
// argument in a WHERE clause, the servers report this as a conflict with a COERCIBLE collation.
//
// Error 1271 is a collation conflict that doesn't name its operands, and 3854 and 3988 are failed conversions.
func (mysql) lacksCharacter(err error) bool {
	return errorContains(err, ",COERCIBLE)", "Error 1271 ", "Error 3854 ", "Error 3988 ")
}

func (mysql) classify(err error, code string) Class {
	switch code {
	case "1105": // "unknown error", with which MariaDB rejects a value of a prepared statement
		if errorContains(err, "max_allowed_packet") {
			return BadRow
		}
		return Unclear
	case "1216", "1217", "1451", "1452": // foreign keys, in both directions
		return BadReference
	case "1048", "1263", // NULL
		"1022", "1062", "1169", "1586", "1761", "1762", // a duplicate
		"1264", "1265", "1292", "1366", "1367", "1406", "1411", "1441", "1525", "1690", // out of range, truncated, malformed
		"1300", "1977", "3140", "3141", "3988", "4079", // character sets, JSON
		"1416",                 // an invalid geometry value
		"1118", "1153", "1301", // too large: the row, the packet, a result
		"1526", "1748", // no partition for it
		"1369", "3819", "4025", // CHECK OPTION, CHECK of MySQL, CHECK of MariaDB
		"1644": // a trigger's SIGNAL
		return BadRow
	case "1044", "1045", "1142", "1143", "1227", "1370", "1698", // privileges
		"1049", "1051", "1054", "1109", "1146", "1305", "1932", // no such database, column, table, function
		"1064", "1110", "1136", "1235", "1267", "1270", "1271", "1295", // invalid or unsupported SQL, conflicting collations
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
	if len(code) < 4 || code[0] == '2' { // no code, an operating system error (below 1000), or a client error (2xxx)
		return Transient
	}
	return Unclear // such as a number that a trigger invents
}

func (mysql) findCause(ctx context.Context, q Queryer, err error, code string) string {
	switch code {
	case mysqlReadOnlyOption, mysqlReadOnlyTransaction, mysqlReadOnlyMode:
		return readOnlyCause
	}
	if errors.Is(err, driver.ErrBadConn) && isReadOnly(ctx, q) {
		return readOnlyCause
	}
	return ""
}

// isReadOnly asks the server whether it is read-only. go-sql-driver/mysql closes a connection that
// can't write, and does not say why.
func isReadOnly(ctx context.Context, q Queryer) (readOnly bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()
	const text = "SELECT @@global.read_only NOT IN ('0', 'OFF') OR @@global.innodb_read_only"
	if err := query(ctx, q, scanInto(&readOnly), text); err != nil {
		return false
	}
	return readOnly
}

// explainRejection identifies the column that caused an error, and explains why it rejected its value.
func (s mysql) explainRejection(ctx context.Context, q Queryer, p *plan, rows [][]any, rejection error, code string) (column, reason string) {
	// An upsert fails on purpose if a unique index leads it to a row with a different key.
	if hitOtherKey(rejection, code) {
		return "", s.explainOtherKey(ctx, q, p)
	}
	dbColumn, i := findNamedColumn(p, rejection, code)
	switch code {
	case mysqlColumnOutOfRange, mysqlResultOutOfRange:
		if column, reason := explainSum(p, rows, dbColumn); reason != "" {
			return column, reason
		}
	case mysqlImpossibleConversion:
		dbColumn, i = findUnconvertibleColumn(p, rows, rejection)
	}
	if dbColumn == nil {
		return "", ""
	}
	shown := "a value"
	if len(rows) == 1 && i < len(rows[0]) {
		if isAbsent(rows[0][i]) && dbColumn.isNotNull {
			return p.columns[i].Name, "the value is missing, but the column is NOT NULL: insert the row and retry, or write this field together with the others"
		}
		shown = value.Show(rows[0][i])
	}
	mayBeCharsetError := code == mysqlIncorrectValue || code == mysqlImpossibleConversion
	if set := characterSet(dbColumn); mayBeCharsetError && set != "utf8mb4" {
		return p.columns[i].Name, fmt.Sprintf("%s contains a character that %s can't store: convert the column to utf8mb4", shown, set)
	}
	return p.columns[i].Name, fmt.Sprintf("%s does not fit into %s: fix the value", shown, dbColumn.typ)
}

// explainOtherKey names the unique indexes in which another row can have the same values.
func (s mysql) explainOtherKey(ctx context.Context, q Queryer, p *plan) string {
	const unknownIndex = "a row with a different key has the same values in a unique index"
	info := newTableInfo(s, p.table)
	if err := info.readIndexes(ctx, q); err != nil {
		return unknownIndex
	}
	// Rows with different keys can't conflict in the index on the key itself.
	info.unique = slices.DeleteFunc(info.unique, func(index indexInfo) bool {
		return len(index.columns) == len(p.table.Key) && p.hasInKey(index.columns...)
	})
	if len(info.unique) == 0 {
		return unknownIndex
	}
	names := lists.Map(info.unique, func(index indexInfo) string {
		return fmt.Sprintf("%q on (%s)", index.name, list(index.columns))
	})
	return "a row with a different key has the same values in the unique index " + strings.Join(names, " or ") + ": change one of the two"
}

// findNamedColumn returns the column that an error names and its index in the plan, or nil. The server's message may
// be in any language, so it looks for the last quoted column name, as in "Data too long for column 'title' at row 1".
func findNamedColumn(p *plan, err error, code string) (column *columnInfo, i int) {
	var columnErr columnError
	// The value may have been rejected by this package, before it reached the server.
	if errors.As(err, &columnErr) {
		return p.findColumn(columnErr.column), slices.IndexFunc(p.columns, func(c Column) bool { return c.Name == columnErr.column })
	}
	if !slices.Contains(mysqlColumnErrors, code) {
		return nil, 0
	}
	text := err.Error()
	last := -1
	for n, c := range p.columns {
		at := max(
			strings.LastIndex(text, "'"+c.Name+"'"),
			strings.LastIndex(text, "`"+c.Name+"`"),
			strings.LastIndex(text, strconv.Quote(c.Name)),
			strings.LastIndex(text, "."+c.Name+"'"), // qualified with its table
		)
		if dbColumn := p.codecs[n].column; at > last && dbColumn != nil {
			column = dbColumn
			i = n
			last = at
		}
	}
	return column, i
}

// findUnconvertibleColumn returns the only column that can have caused MySQL's error 3988, or nil. The error
// names the character set into which a text can't be converted, but not the column.
func findUnconvertibleColumn(p *plan, rows [][]any, err error) (column *columnInfo, i int) {
	for n := range p.columns {
		dbColumn := p.codecs[n].column
		// The message contains the character set as the prefix of a collation, such as latin1_swedish_ci.
		if dbColumn == nil || characterSet(dbColumn) == "utf8mb4" || !errorContains(err, " "+characterSet(dbColumn)+"_") {
			continue
		}
		maxSafe := rune(utf8.RuneSelf - 1) // every character set has ASCII
		if characterSet(dbColumn) == "utf8mb3" {
			maxSafe = maxBMPRune
		}
		if !hasRuneAbove(rows, n, maxSafe) {
			continue
		}
		if column != nil {
			return nil, 0 // there are several candidates
		}
		column = dbColumn
		i = n
	}
	return column, i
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
