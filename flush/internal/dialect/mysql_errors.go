package dialect

import (
	"context"
	"database/sql/driver"
	"errors"
	"fmt"
	"strconv"
	"time"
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
