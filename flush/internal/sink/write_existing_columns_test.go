package sink_test

import (
	"cmp"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// An oldColumn is a column of a table that Lockkeeper didn't create.
type oldColumn struct {
	declared string
	typ      flush.Type
	good     string
	stored   string // how the database displays good, if that differs
	bad      string // a value that is parked; "" for a column that accepts everything
	other    string // a value that differs from good by as little as the column can hold
}

var oldPostgres = []oldColumn{
	{declared: "state", typ: flush.Text, good: "paid", bad: "lost", other: "open"},
	// an enum of digits
	{declared: "code", typ: flush.Int64, good: "2", bad: "3", other: "1"},
	{declared: "inet", typ: flush.Text, good: "10.0.0.1", stored: "10.0.0.1/32", bad: "10.0.0.256", other: "10.0.0.2"},
	{declared: "cidr", typ: flush.Text, good: "10.0.0.0/8", bad: "10.0.0.1/8", other: "10.0.0.0/9"},
	{
		declared: "macaddr", typ: flush.Text, good: "08:00:2B:01:02:03", stored: "08:00:2b:01:02:03", bad: "x",
		other: "08:00:2B:01:02:04",
	},
	{declared: "time", typ: flush.Text, good: "09:30", stored: "09:30:00", bad: "25:00", other: "09:31"},
	{declared: "time(0)", typ: flush.Text, good: "09:30:00.4", stored: "09:30:00", bad: "25:00", other: "09:30:00.6"},
	{declared: "timetz", typ: flush.Text, good: "09:30+02", stored: "09:30:00+02", bad: "x", other: "09:30+03"},
	{declared: "interval", typ: flush.Text, good: "1 day 2 hours", stored: "1 day 02:00:00", bad: "x", other: "1 day"},
	{declared: "interval(0)", typ: flush.Text, good: "1.4 seconds", stored: "00:00:01", bad: "x", other: "1.6 seconds"},
	{
		declared: "uuid", typ: flush.Text, good: "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11",
		stored: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", bad: "x", other: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12",
	},
	{declared: "xml", typ: flush.Text, good: "<a>1</a>", bad: "<a>", other: "<a>2</a>"},
	{declared: "bit(3)", typ: flush.Text, good: "101", bad: "1011", other: "100"},
	{declared: "varbit(5)", typ: flush.Text, good: "101", bad: "101101", other: "10"},
	{declared: "integer[]", typ: flush.Text, good: "{1,2}", bad: "1,2", other: "{2,1}"},
	{
		declared: "numeric(5,1)[]", typ: flush.Text, good: "{1.20,3}", stored: "{1.2,3.0}", bad: "{3,1.25}",
		other: "{1.2}",
	},
	{declared: "state[]", typ: flush.Text, good: "{open,paid}", bad: "{lost}", other: "{open}"},
	{declared: "text[][]", typ: flush.Text, good: "{{a,b},{c,d}}", bad: "{{a,b},{c}}", other: "{{a,b}}"},
	{declared: "int4range", typ: flush.Text, good: "[1,5]", stored: "[1,6)", bad: "[5,1]", other: "[1,5)"},
	{declared: "pair", typ: flush.Text, good: "(1,x)", bad: "(x,1)", other: "(1,y)"},
	{declared: "point", typ: flush.Text, good: "(1,2)", bad: "x", other: "(1,3)"},
	// rejected like a broken statement
	{declared: "tsvector", typ: flush.Text, good: "a b", stored: "'a' 'b'", bad: `it's \`, other: "a"},
	// rejected like a server error
	{declared: "hstore", typ: flush.Text, good: "a=>1", stored: `"a"=>"1"`, bad: `{"a":1}`, other: "a=>2"},
	// rejected like a missing table
	{declared: "regclass", typ: flush.Text, good: "pg_class", bad: "no_such_table", other: "pg_type"},
	{declared: "money", typ: flush.Decimal(10, 2), good: "12.50", stored: "$12.50", other: "12.51"},
	{declared: "money", typ: flush.Text, good: "12.50", stored: "$12.50", bad: "12.505", other: "12.51"},
	{declared: "positive", typ: flush.Int64, good: "5", bad: "-5", other: "6"},
	{declared: "short", typ: flush.Text, good: "abc", bad: "abcd", other: "ab"},
	// a domain
	{declared: "price", typ: flush.Float64, good: "1.234", stored: "1.23", other: "1.24"},
	// a domain over a domain over an enum
	{declared: "stamped", typ: flush.Text, good: "open", bad: "lost", other: "paid"},
	// keeps the case
	{declared: "citext", typ: flush.Text, good: "Ann", other: "ann"},
	// PostgreSQL would cut off the space without an error
	{declared: "varchar(3)", typ: flush.Text, good: "ab ", bad: "ab  ", other: "ab"},
	{declared: "char(5)", typ: flush.Text, good: "ab ", stored: "ab", bad: "abcdef", other: "abc"},
	{declared: "name", typ: flush.Text, good: "abc", other: "abd"},
	{
		declared: "jsonb", typ: flush.JSON, good: `{"b":1.50,"a":2}`, stored: `{"a": 2, "b": 1.50}`,
		other: `{"a":2,"b":1.51}`,
	},
	{
		declared: "jsonb", typ: flush.Text, good: `{"b":1,"a":2}`, stored: `{"a": 2, "b": 1}`, bad: "x",
		other: `{"b":2,"a":2}`,
	},
	{declared: "jsonb", typ: flush.Int64, good: "5", other: "6"},
	{declared: "smallint", typ: flush.Int64, good: "32767", bad: "32768", other: "0"},
	{declared: "smallint", typ: flush.Bool, good: "yes", stored: "1", other: "no"},
	{declared: "integer", typ: flush.Text, good: "012", stored: "12", bad: "12a", other: "13"},
	{declared: "integer", typ: flush.Float64, good: "2.5", stored: "2", other: "2.6"},
	{declared: "integer", typ: flush.Decimal(5, 2), good: "2.00", stored: "2", bad: "2.5", other: "3"},
	{declared: "boolean", typ: flush.Text, good: "yes", stored: "true", bad: "maybe", other: "no"},
	{declared: "real", typ: flush.Float64, good: "0.1", bad: "1e300", other: "0.1000001"},
	{declared: "real", typ: flush.Decimal(9, 2), good: "1234567.89", stored: "1.2345679e+06", other: "1234568"},
	{
		declared: "double precision", typ: flush.Decimal(20, 2), good: "123456789012345678.25",
		stored: "1.2345678901234568e+17", other: "123456789012345699",
	},
	{declared: "numeric(10,2)", typ: flush.Decimal(12, 4), good: "1.01", bad: "2.005", other: "1"},
	{declared: "numeric(10,2)", typ: flush.Text, good: "1.5", stored: "1.50", bad: "x", other: "1.51"},
	{declared: "numeric(10,2)", typ: flush.Text, good: "1.50000", stored: "1.50", bad: "1.005", other: "1.51"},
	{declared: "numeric(10,2)", typ: flush.Text, good: "150e-2", stored: "1.50", bad: "1005e-3", other: "1.51"},
	{
		declared: "numeric(8,2)", typ: flush.Text, good: "19.990000000000002", stored: "19.99",
		bad: "29.9900001", other: "19.979999999999997",
	},
	{
		declared: "numeric(8,2)", typ: flush.Decimal(20, 15), good: "19.990000000000002", stored: "19.99",
		bad: "29.991", other: "20",
	},
	{declared: "numeric", typ: flush.Text, good: "1.005", bad: "x", other: "1.0051"},
	{declared: "numeric(2,-3)", typ: flush.Text, good: "5000", bad: "5600", other: "0"},
	{declared: "price", typ: flush.Text, good: "1.5", stored: "1.50", bad: "1.005", other: "1.51"},
	{declared: "numeric(10,2)", typ: flush.Float64, good: "1.234", stored: "1.23", bad: "1e9", other: "1.236"},
	{
		declared: "timestamp", typ: flush.Timestamp, good: "2026-07-01T12:00:00+02:00",
		stored: "2026-07-01 10:00:00", other: "2026-07-01T10:00:00.000001Z",
	},
	{
		declared: "timestamp(0)", typ: flush.Timestamp, good: "2026-07-01T12:00:00.6Z",
		stored: "2026-07-01 12:00:01", other: "2026-07-01T12:00:00.4Z",
	},
	{
		declared: "timestamptz(3)", typ: flush.Timestamp, good: "2026-07-01T12:00:00.0006+02:00",
		stored: "2026-07-01 10:00:00.001+00", other: "2026-07-01T10:00:00Z",
	},
	{
		declared: "date", typ: flush.Timestamp, good: "2026-07-01T01:00:00+02:00", stored: "2026-06-30",
		other: "2026-07-01T00:00:00Z",
	},
	{declared: "date", typ: flush.Text, good: "2026-07-01", bad: "2026-02-30", other: "2026-07-02"},
}

// An ENUM treats a number as a position in its list
// (https://www.tutorialspoint.com/Why-should-we-not-store-a-number-into-a-MySQL-ENUM-column).
// A CHAR loses the spaces at its end (https://dev.mysql.com/doc/refman/8.4/en/char.html).
var oldInnoDB = []oldColumn{
	{declared: "ENUM('open','paid')", typ: flush.Text, good: "paid", bad: "lost", other: "open"},
	{declared: "ENUM('open','it''s')", typ: flush.Text, good: "it's", bad: "3", other: "open"},
	{declared: "ENUM('open','paid')", typ: flush.Int64, good: "2", stored: "paid", bad: "0", other: "1"},
	{declared: "ENUM('open','paid')", typ: flush.Text, good: "2", stored: "paid", bad: "-1", other: "open"},
	{declared: "ENUM('open','paid')", typ: flush.Bytes, good: "2", stored: "paid", bad: "3", other: "open"},
	{declared: "SET('admin')", typ: flush.Bool, good: "yes", stored: "admin", other: "no"},
	{declared: "SET('a','b')", typ: flush.Uint64, good: "3", stored: "a,b", bad: "4", other: "0"},
	{
		declared: "DECIMAL(8,2)", typ: flush.Text, good: "19.990000000000002", stored: "19.99",
		bad: "29.9900001", other: "19.979999999999997",
	},
	{
		declared: "DECIMAL(8,2)", typ: flush.Decimal(20, 15), good: "19.990000000000002", stored: "19.99",
		bad: "29.991", other: "20",
	},
	{declared: "DECIMAL(8,2)", typ: flush.Float64, good: "19.990000000000002", stored: "19.99", other: "20"},
	{declared: "ENUM('0','1','2')", typ: flush.Int64, good: "1", bad: "3", other: "0"},
	{declared: "SET('a','b','c')", typ: flush.Text, good: "c,a", stored: "a,c", bad: "8", other: "a"},
	{declared: "TIME", typ: flush.Text, good: "09:30", stored: "09:30:00", bad: "25:61", other: "09:31"},
	{declared: "YEAR", typ: flush.Int64, good: "2026", bad: "2200", other: "2027"},
	{declared: "BIT(8)", typ: flush.Uint64, good: "5", stored: "\x05", bad: "256", other: "6"},
	{declared: "BIT(1)", typ: flush.Bool, good: "yes", stored: "\x01", other: "no"},
	{
		declared: "BINARY(16)", typ: flush.UUID, good: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11",
		stored: "xa0eebc999c0b4ef8bb6d6bb9bd380a11", other: "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12",
	},
	{declared: "BINARY(4)", typ: flush.Bytes, good: "ab", stored: "x61620000", bad: "abcde", other: "abc"},
	{declared: "BOOLEAN", typ: flush.Bool, good: "yes", stored: "1", other: "no"},
	{declared: "TINYINT UNSIGNED", typ: flush.Int64, good: "255", bad: "-1", other: "254"},
	{declared: "SMALLINT", typ: flush.Int64, good: "32767", bad: "32768", other: "32766"},
	{declared: "INT", typ: flush.Text, good: "000", stored: "0", bad: "abc", other: "1"},
	{declared: "INT", typ: flush.Float64, good: "2.6", stored: "3", bad: "1e10", other: "2.4"},
	{declared: "INT", typ: flush.Decimal(5, 2), good: "2.00", stored: "2", bad: "2.5", other: "3"},
	{declared: "INT", typ: flush.Text, good: "2.0", stored: "2", bad: "2.5", other: "3"},
	{declared: "INT UNSIGNED", typ: flush.Uint64, good: "4294967295", bad: "4294967296", other: "4294967294"},
	// the server would cut off the space without an error
	{declared: "VARCHAR(3)", typ: flush.Text, good: "ab ", bad: "ab  ", other: "ab"},
	{
		declared: "VARCHAR(3) CHARACTER SET latin1 COLLATE latin1_general_ci", typ: flush.Text, good: "é",
		bad: "日", other: "É",
	},
	{
		declared: "CHAR(5) COLLATE utf8mb4_general_ci", typ: flush.Text, good: "Ann ", stored: "Ann",
		bad: "abcdef", other: "ann",
	},
	{declared: "FLOAT", typ: flush.Float64, good: "0.1", bad: "1e300", other: "0.1000001"},
	{declared: "FLOAT", typ: flush.Decimal(5, 2), good: "0.1", other: "0.11"},
	{declared: "FLOAT(7,2)", typ: flush.Float64, good: "1.235", stored: "1.24", bad: "1e7", other: "1.246"},
	{declared: "DOUBLE(7,2)", typ: flush.Decimal(5, 3), good: "1.24", bad: "1.255", other: "1.23"},
	{declared: "DECIMAL(10,2)", typ: flush.Decimal(12, 4), good: "1.01", bad: "2.005", other: "1"},
	{declared: "DECIMAL(10,2)", typ: flush.Text, good: "1.5", stored: "1.50", bad: "x", other: "1.51"},
	{declared: "DECIMAL(10,2)", typ: flush.Text, good: "150e-2", stored: "1.50", bad: "1.005", other: "1.51"},
	{
		declared: "DECIMAL(30,2)", typ: flush.Decimal(30, 3), good: "1234567890123456789012345.68",
		bad: "1234567890123456789012345.689", other: "1234567890123456789012345.67",
	},
	{
		declared: "DATE", typ: flush.Timestamp, good: "2026-07-01T01:00:00+02:00", stored: "2026-06-30",
		other: "2026-07-01T00:00:00Z",
	},
	{declared: "INT CHECK (v%d > 0)", typ: flush.Int64, good: "5", bad: "-5", other: "6"},
}

// MariaDB truncates fractional seconds, and stores JSON as text.
var oldMariaDB = append([]oldColumn{
	{declared: "TIME", typ: flush.Text, good: "09:30:00.9", stored: "09:30:00", bad: "25:61", other: "09:30:01"},
	{declared: "INET6", typ: flush.Text, good: "FE80::1", stored: "fe80::1", bad: "x", other: "fe80::2"},
	{declared: "JSON", typ: flush.JSON, good: `{"a":2}`, other: `{"a":3}`},
	{
		declared: "DATETIME", typ: flush.Timestamp, good: "2026-07-01T12:00:00.9+02:00",
		stored: "2026-07-01 10:00:00", other: "2026-07-01T10:00:01Z",
	},
	{
		declared: "DATETIME(3)", typ: flush.Timestamp, good: "2026-07-01T10:00:00.1239Z",
		stored: "2026-07-01 10:00:00.123", other: "2026-07-01T10:00:00.124Z",
	},
	{
		declared: "TIMESTAMP NULL", typ: flush.Timestamp, good: "2026-07-01T12:00:00.9+02:00",
		stored: "2026-07-01 10:00:00", bad: "1900-01-01T00:00:00Z", other: "2026-07-01T10:00:01Z",
	},
}, oldInnoDB...)

// MySQL rounds fractions of seconds (https://dev.mysql.com/doc/refman/8.0/en/fractional-seconds.html), and
// writes JSON in its own way (https://dev.mysql.com/doc/refman/8.4/en/json.html). Its JSON has integers and
// floats, so it would round other numbers (https://bugs.mysql.com/bug.php?id=112904).
var oldMySQL = append([]oldColumn{
	{declared: "TIME", typ: flush.Text, good: "09:30:00.9", stored: "09:30:01", bad: "25:61", other: "09:30:00"},
	{
		declared: "JSON", typ: flush.JSON, good: `{"b":1.50,"a":2}`, stored: `{"a": 2, "b": 1.5}`,
		bad: `{"a":12345678901234567890123}`, other: `{"a":2,"b":1.51}`,
	},
	{
		declared: "JSON", typ: flush.Text, good: `{"b":1,"a":2}`, stored: `{"a": 2, "b": 1}`, bad: "x",
		other: `{"b":2,"a":2}`,
	},
	{declared: "JSON", typ: flush.Text, good: "[18446744073709551615]", bad: "[12345678901234567890123]", other: "[1]"},
	{declared: "JSON", typ: flush.Int64, good: "5", other: "6"},
	{declared: "JSON", typ: flush.Decimal(30, 2), good: "5.25", bad: "1234567890123456789012345.68", other: "6"},
	// the default collation ignores case and accents
	{declared: "VARCHAR(5)", typ: flush.Text, good: "Ann", bad: "Annabel", other: "ann"},
	{
		declared: "DATETIME", typ: flush.Timestamp, good: "2026-07-01T12:00:00.9+02:00",
		stored: "2026-07-01 10:00:01", other: "2026-07-01T10:00:00Z",
	},
	{
		declared: "DATETIME(3)", typ: flush.Timestamp, good: "2026-07-01T10:00:00.1239Z",
		stored: "2026-07-01 10:00:00.124", other: "2026-07-01T10:00:00.123Z",
	},
	{
		declared: "DATETIME", typ: flush.Text, good: "2026-07-01 10:00:00", bad: "0000-00-00 00:00:00",
		other: "2026-07-01 10:00:01",
	},
	{
		declared: "TIMESTAMP NULL", typ: flush.Timestamp, good: "2026-07-01T12:00:00.9+02:00",
		stored: "2026-07-01 10:00:01", bad: "1900-01-01T00:00:00Z", other: "2026-07-01T10:00:00Z",
	},
}, oldInnoDB...)

var oldSQLite = []oldColumn{
	{
		declared: "DATETIME", typ: flush.Timestamp, good: "2026-07-01T12:00:00+02:00",
		stored: "2026-07-01T10:00:00Z", other: "2026-07-01T10:00:00.000001Z",
	},
	{declared: "DATE", typ: flush.Date, good: "2026-07-01", other: "2026-07-02"},
	{declared: "DECIMAL(10,2)", typ: flush.Decimal(10, 2), good: "12.50", stored: "12.5", other: "12.51"},
	// SQLite keeps all digits
	{declared: "DECIMAL(6,2)", typ: flush.Decimal(12, 4), good: "1.005", other: "1.0051"},
	{declared: "DECIMAL(8,2)", typ: flush.Decimal(8, 2), good: "19.990000000000002", stored: "19.99", other: "20"},
	{declared: "INTEGER", typ: flush.Float64, good: "2.5", other: "2.6"},
	{declared: "REAL", typ: flush.Int64, good: "2", other: "3"},
	{declared: "VARCHAR(3) COLLATE NOCASE", typ: flush.Text, good: "abcd ", other: "Abcd "},
	{declared: "BOOLEAN", typ: flush.Bool, good: "yes", stored: "1", other: "no"},
	{declared: "TEXT CHECK (v%d IN ('open', 'paid'))", typ: flush.Text, good: "paid", bad: "lost", other: "open"},
}

const oldTypes = `CREATE TYPE state AS ENUM ('open', 'paid');
CREATE TYPE code AS ENUM ('1', '2');
CREATE TYPE pair AS (a integer, b text);
CREATE DOMAIN positive AS integer CHECK (VALUE > 0);
CREATE DOMAIN short AS varchar(3);
CREATE DOMAIN price AS numeric(10,2);
CREATE EXTENSION citext;
CREATE EXTENSION hstore;
CREATE DOMAIN inner_state AS state;
CREATE DOMAIN stamped AS inner_state`

// Values are written to, and verified against, columns of the database's native types. A rejected value parks only
// its own key.
func TestExistingColumns(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	columns := map[string][]oldColumn{
		"PostgreSQL": oldPostgres, "PostgreSQL behind a pooler": oldPostgres, "MariaDB": oldMariaDB,
		"MariaDB with the binary's settings": oldMariaDB, "MySQL": oldMySQL, "SQLite": oldSQLite,
	}
	servers := append([]string{"PostgreSQL behind a pooler", "MariaDB with the binary's settings"}, storetest.Kinds...)
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		_, name, _ := strings.Cut(t.Name(), "/")
		asText := database
		if database.IsMySQL() {
			asText.Options = "parseTime=false" // read times in the server's format
		}
		db := asText.Open(t)
		if strings.HasPrefix(name, "PostgreSQL") {
			for statement := range strings.SplitSeq(oldTypes, ";") {
				storetest.Exec(t, db, statement)
			}
		}

		var mappings []flush.Mapping
		list := flushtest.SampleIfShort(columns[strings.ReplaceAll(name, "_", " ")])
		for i, c := range list {
			declared := strings.ReplaceAll(c.declared, "%d", fmt.Sprint(i))
			create := "CREATE TABLE old%d (id BIGINT NOT NULL PRIMARY KEY, v%d %s, lockkeeper_version BIGINT NOT NULL DEFAULT 0)"
			storetest.Exec(t, db, fmt.Sprintf(create, i, i, declared))
			mappings = append(mappings, flush.Mapping{
				Keys: fmt.Sprintf("old%d:{id}", i), Table: fmt.Sprintf("old%d", i),
				Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
				Columns: []flush.Column{{Name: fmt.Sprintf("v%d", i), Field: "v", Type: c.typ}},
			})
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), mappings...)
		assert.NoError(t, env.Sink.CheckTables(t.Context()))

		// In each table, ID 1 has the good value, 2 has NULL, 3 has the bad value, and 4 has the other one.
		parked := 0
		for i, c := range list {
			env.SetMarked(fmt.Sprintf("old%d:1", i), "v", c.good)
			env.SetMarked(fmt.Sprintf("old%d:2", i), "other", "NULL")
			env.SetMarked(fmt.Sprintf("old%d:4", i), "v", c.other)
			if c.bad != "" {
				env.SetMarked(fmt.Sprintf("old%d:3", i), "v", c.bad)
				parked++
			}
		}

		env.AssertStats(env.RunPass(), flush.Stats{Keys: 3*len(list) + parked, Upserts: 3 * len(list), Parked: parked})
		cast := ""
		if strings.HasPrefix(name, "PostgreSQL") {
			cast = "::text"
		}
		for i, c := range list {
			query := fmt.Sprintf("SELECT id, v%d%s FROM old%d WHERE id < 3 ORDER BY id", i, cast, i)
			assert.Equal(t, flushtest.QueryText(t, db, query), "1 "+cmp.Or(c.stored, c.good)+";2 -", c)
		}
		for i, c := range list {
			if c.bad != "" && !strings.Contains(c.declared, "CHECK") { // a CHECK may be about several columns
				record := env.GetParked(fmt.Sprintf("old%d:3", i))
				assert.Equal(t, record.Column, fmt.Sprint("v", i), c)
				assertPrefix(t, record.Reason, `the database refuses it: field "v": `)
			}
		}

		assertVerifyFindsChanges(env, list)

		var loadable []flush.Mapping // a float has lost the digits of a decimal
		for i, c := range list {
			isFloat := slices.Contains([]string{"real", "double precision", "FLOAT"}, c.declared)
			if !strings.HasPrefix(string(c.typ), "decimal") || !isFloat {
				loadable = append(loadable, mappings[i])
			}
		}
		env.WithMappings(loadable...).AssertLoadRoundTrip()
	})
}

// assertVerifyFindsChanges checks that Verify ignores how a column formats a value, but reports changes in the database, changes
// in Redis, and values that the column can't store.
func assertVerifyFindsChanges(env *flushtest.Env, list []oldColumn) {
	env.T.Helper()
	verify := func(what string, differ func(c *oldColumn) int) {
		env.T.Helper()
		found := env.Verify(flush.VerifyOptions{Repair: true})
		for i := range list {
			report := found[fmt.Sprint("old", i)]
			want := differ(&list[i])
			assert.Equal(env.T, report.Differ+report.Unreadable, want, what, list[i])
			assert.Equal(env.T, report.Same, 3-want, what, list[i])
			assert.Equal(env.T, report.Orphans, 0, what, list[i])
		}
	}
	none := func(*oldColumn) int { return 0 }
	one := func(*oldColumn) int { return 1 }

	verify("flushed", none)

	for i := range list {
		update := "UPDATE old%d SET v%d = (SELECT v%d FROM (SELECT * FROM old%d WHERE id = 4) AS o) WHERE id = 1"
		storetest.Exec(env.T, env.DB, fmt.Sprintf(update, i, i, i, i))
	}
	verify("changed in the database", one)
	env.RunPass() // without this repair, two keys would differ next

	for i, c := range list {
		env.Do("HSET", fmt.Sprintf("old%d:4", i), "v", c.good)
	}
	verify("changed on Redis", one)

	env.RunPass()
	verify("repaired", none)

	for i, c := range list {
		if c.bad != "" {
			env.Do("HSET", fmt.Sprintf("old%d:1", i), "v", c.bad)
		}
	}
	verify("invalid in Redis", func(c *oldColumn) int { return min(1, len(c.bad)) })
}
