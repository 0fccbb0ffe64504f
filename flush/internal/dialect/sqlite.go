package dialect

import (
	"strconv"
	"strings"
	"sync/atomic"
	"time"
	"unicode/utf8"

	"github.com/lockkeeper/lockkeeper/flush/internal/usersql"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
)

// sqlite writes with short multi-row VALUES statements, which are prepared once per transaction.
type sqlite struct {
	valueLists
	schema *atomic.Pointer[sqliteSchema] // see sqlite_schema.go
}

func newSQLite() server { return sqlite{schema: new(atomic.Pointer[sqliteSchema])} }

var sqliteFacts = facts{
	syntax:         usersql.Syntax{BacktickQuotes: true, BracketQuotes: true, AtPlaceholders: true, Strict: []string{"||", "DATETIME"}},
	reservedPrefix: "sqlite_",

	types:       sqliteTypes,
	automaticID: "INTEGER",

	jobType:         "BLOB",
	positionType:    "TEXT",
	bytesType:       "BLOB",
	timeType:        "TEXT",
	nowSQL:          "strftime('%Y-%m-%dT%H:%M:%fZ', 'now')",
	insertNewFormat: "INSERT %s ON CONFLICT (%s) DO NOTHING",
	indexCost:       " (the build blocks writes)",
	addKeyFormat:    "CREATE UNIQUE INDEX %[1]s_key ON %[1]s (%[2]s)",

	hasOneWriter:      true,
	namesNoConstraint: true,
	otherCommitsQuery: "PRAGMA data_version",
	journalModeQuery:  "PRAGMA journal_mode",
	unsendableMessage: "sqlite: invalid driver.Value", // modernc.org/sqlite

	tablesQuery: `SELECT name FROM sqlite_schema WHERE type = 'table' AND name NOT GLOB 'sqlite_*' ORDER BY 1`,
}

// sqliteTypes includes the type names of other databases, because SQLite accepts any name in a column definition. It
// enforces none of them.
var sqliteTypes = map[string]baseType{
	"tinyint":     {kind: value.Int64},
	"smallint":    {kind: value.Int64},
	"mediumint":   {kind: value.Int64},
	"int":         {kind: value.Int64},
	"integer":     {kind: value.Int64},
	"bigint":      {kind: value.Int64},
	"int2":        {kind: value.Int64},
	"int4":        {kind: value.Int64},
	"int8":        {kind: value.Int64},
	"unsigned":    {kind: value.Int64},
	"year":        {kind: value.Int64},
	"bit":         {kind: value.Int64},
	"numeric":     {kind: value.Decimal},
	"decimal":     {kind: value.Decimal},
	"money":       {kind: value.Decimal},
	"real":        {kind: value.Float64},
	"float":       {kind: value.Float64},
	"double":      {kind: value.Float64},
	"bool":        {kind: value.Bool},
	"boolean":     {kind: value.Bool},
	"uuid":        {kind: value.UUID},
	"json":        {kind: value.JSON},
	"jsonb":       {kind: value.JSON},
	"date":        {kind: value.Date, family: dateFamily},
	"timestamptz": {kind: value.Timestamp},
	"datetime":    {kind: value.Timestamp, family: datetimeFamily},
	"timestamp":   {kind: value.Timestamp, family: datetimeFamily},
	"bytea":       {kind: value.Bytes},
	"binary":      {kind: value.Bytes},
	"varbinary":   {kind: value.Bytes},
	"blob":        {kind: value.Bytes},
	"tinyblob":    {kind: value.Bytes},
	"mediumblob":  {kind: value.Bytes},
	"longblob":    {kind: value.Bytes},
}

func (sqlite) facts() *facts { return &sqliteFacts }

// encodeArgument returns a value as SQLite stores it. SQLite has no integers beyond int64 and no exact
// decimals, so these are stored as text.
func (sqlite) encodeArgument(v any) any {
	switch v := v.(type) {
	case time.Time:
		return v.UTC().Format("2006-01-02T15:04:05.000000Z")
	case localTime: // stored as the wall-clock time of its own zone
		return strings.TrimSuffix(v.at.Format("2006-01-02 15:04:05.000000"), ".000000")
	case uint64:
		return strconv.FormatUint(v, 10)
	case bool:
		if v {
			return int64(1)
		}
		return int64(0)
	case Unreadable: // a stored value that is invalid for the mapping's type is sent back as it was read
		return v.raw
	}
	return v
}

// formatDatetime formats a time like SQLite's datetime(), adding fractional seconds if there are any. It returns
// other values unchanged.
func (sqlite) formatDatetime(v any) any {
	if at, ok := v.(time.Time); ok {
		return strings.TrimSuffix(at.UTC().Format("2006-01-02 15:04:05.000000"), ".000000")
	}
	return v
}

// encodeBytes returns s as TEXT if every database encoding preserves it, and as a BLOB otherwise. TEXT is
// preferred because a BLOB never equals a string literal in a hand-written query.
//
// The exceptions are NUL, which ends a string, and the byte order mark and two noncharacters, which may not survive
// conversion to UTF-16.
func (sqlite) encodeBytes(s string) any {
	if utf8.ValidString(s) && !strings.ContainsAny(s, "\x00\uFEFF\uFFFE\uFFFF") {
		return s
	}
	return []byte(s)
}
