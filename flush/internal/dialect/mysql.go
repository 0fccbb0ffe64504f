package dialect

import (
	"strings"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// mysql implements server for MySQL and MariaDB with InnoDB. It writes a batch with multi-row statements.
type mysql struct {
	valueLists
	isMariaDB bool
	session   mysqlSession // zero until the session's settings have been read
}

var mysqlFacts = facts{
	syntax: usersql.Syntax{
		HashComments:       true,
		DashesNeedSpace:    true,
		ExecutableComments: []string{"/*!", "/*M!"},
		BacktickQuotes:     true,
		BackslashEscapes:   true,
		CommittingCalls:    true,
	},

	readsUncommitted: true,

	types:        mysqlTypes,
	versionTypes: []string{"bigint", "decimal"},
	automaticID:  "BIGINT NOT NULL AUTO_INCREMENT",
	tableOptions: " ENGINE=InnoDB",

	jobType:         "VARBINARY(200)",
	positionType:    "VARBINARY(80)",
	bytesType:       "MEDIUMBLOB",
	timeType:        "DATETIME(6)",
	nowSQL:          "UTC_TIMESTAMP(6)",
	insertNewFormat: "INSERT IGNORE %[1]s",
	addKeyFormat:    "ALTER TABLE %s ADD PRIMARY KEY (%s)",

	countsOnlyChanges: true,

	// Skipping an existing row needs either the UPDATE privilege or IGNORE, which hides other errors too.
	cannotSkipConflicts: true,

	privilegeCodes: []string{
		"1142", // access to a table is denied
		"1143", // access to a column is denied
	},
	busyCodes: []string{
		"1205", // a lock wait timed out
		"1213", // a deadlock
		"3572", // NOWAIT found a lock
	},
	duplicateCodes: []string{
		"1062", "1586", // a duplicate entry

		// Our upserts raise one of these on purpose if they conflict with a row that has a different key.
		mysqlIncorrectValue, mysqlResultOutOfRange,
	},
	timeoutCodes: []string{
		"1969", // max_statement_time
		"3024", // max_execution_time
	},

	// go-sql-driver/mysql reports this for a value above max_allowed_packet.
	unsendableMessage: "packet for query is too large",

	// In both queries, highRowLimit keeps the session's sql_select_limit from truncating the result.
	agesQuery: `SELECT TABLE_NAME, TIMESTAMPDIFF(SECOND, CREATE_TIME, NOW()) FROM information_schema.TABLES
WHERE TABLE_SCHEMA = DATABASE() AND CREATE_TIME IS NOT NULL AND TABLE_NAME IN (%s)` + highRowLimit,

	tablesQuery: `SELECT TABLE_NAME FROM information_schema.TABLES
WHERE TABLE_SCHEMA = DATABASE() AND TABLE_TYPE <> 'VIEW' ORDER BY 1` + highRowLimit,
}

// mysqlTypes describes column types by their first word. The capacity is in bits for integers, in decimal digits for
// floats, and in bytes for TEXT and BLOB types. A type without a kind is mapped as text.
var mysqlTypes = map[string]baseType{
	"tinyint":   {kind: value.Int64, family: integerFamily, capacity: 8},
	"smallint":  {kind: value.Int64, family: integerFamily, capacity: 16},
	"mediumint": {kind: value.Int64, family: integerFamily, capacity: 24},
	"int":       {kind: value.Int64, family: integerFamily, capacity: 32},
	"bigint":    {kind: value.Int64, family: integerFamily, capacity: 64},
	"year":      {kind: value.Int64},
	"bit":       {kind: value.Int64, family: bitFamily},

	"decimal": {kind: value.Decimal, family: decimalFamily},
	"float":   {kind: value.Float64, family: floatFamily, capacity: 6},
	"double":  {kind: value.Float64, family: floatFamily, capacity: 15},

	"char":    {family: characterFamily},
	"varchar": {family: characterFamily},
	"uuid":    {kind: value.UUID},

	"tinytext":   {kind: value.Text, family: byteFamily, capacity: 1<<8 - 1},
	"text":       {kind: value.Text, family: byteFamily, capacity: 1<<16 - 1},
	"mediumtext": {kind: value.Text, family: byteFamily, capacity: 1<<24 - 1},
	"tinyblob":   {kind: value.Bytes, family: byteFamily, capacity: 1<<8 - 1},
	"blob":       {kind: value.Bytes, family: byteFamily, capacity: 1<<16 - 1},
	"mediumblob": {kind: value.Bytes, family: byteFamily, capacity: 1<<24 - 1},
	"longblob":   {kind: value.Bytes},
	"binary":     {kind: value.Bytes, family: byteFamily},
	"varbinary":  {kind: value.Bytes, family: byteFamily},

	"date":      {kind: value.Date, family: dateFamily},
	"time":      {family: timeOfDayFamily},
	"datetime":  {kind: value.Timestamp, family: datetimeFamily},
	"timestamp": {kind: value.Timestamp, family: datetimeFamily},

	// Only MySQL has this type. MariaDB reports JSON columns as longtext.
	"json": {kind: value.JSON, family: floatJSONFamily},
}

func (mysql) facts() *facts { return &mysqlFacts }

func (mysql) quote(name string) string { return "`" + name + "`" }

// quoteEscaped quotes a name from the catalog. Unlike the validated names in a mapping, it may contain backticks.
func (s mysql) quoteEscaped(name string) string { return s.quote(strings.ReplaceAll(name, "`", "``")) }

// encodeArgument converts a value for the driver. Times are sent as strings, so that no driver or session setting
// can shift them.
func (mysql) encodeArgument(v any) any {
	const layout = "2006-01-02 15:04:05.000000"
	switch v := v.(type) {
	case time.Time:
		return v.UTC().Format(layout)
	case localTime:
		return v.at.Format(layout)
	case Unreadable:
		return v.raw
	}
	return v
}
