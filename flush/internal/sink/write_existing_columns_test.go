package sink_test

import (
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

// An oldColumn is a column of a table that is older than Lockkeeper.
type oldColumn struct {
	declared string
	typ      flush.Type
	good     string
	stored   string // the text that the database shows; "" if it is good
	bad      string // a value that is parked; "" for a column that takes everything
	other    string // a value that differs from good by as little as the column can hold
}

var oldPostgres = []oldColumn{
	{"state", flush.Text, "paid", "", "lost", "open"},
	{"code", flush.Int64, "2", "", "3", "1"}, // an enum of digits
	{"inet", flush.Text, "10.0.0.1", "10.0.0.1/32", "10.0.0.256", "10.0.0.2"},
	{"cidr", flush.Text, "10.0.0.0/8", "", "10.0.0.1/8", "10.0.0.0/9"},
	{"macaddr", flush.Text, "08:00:2B:01:02:03", "08:00:2b:01:02:03", "x", "08:00:2B:01:02:04"},
	{"time", flush.Text, "09:30", "09:30:00", "25:00", "09:31"},
	{"time(0)", flush.Text, "09:30:00.4", "09:30:00", "25:00", "09:30:00.6"},
	{"timetz", flush.Text, "09:30+02", "09:30:00+02", "x", "09:30+03"},
	{"interval", flush.Text, "1 day 2 hours", "1 day 02:00:00", "x", "1 day"},
	{"interval(0)", flush.Text, "1.4 seconds", "00:00:01", "x", "1.6 seconds"},
	{"uuid", flush.Text, "A0EEBC99-9C0B-4EF8-BB6D-6BB9BD380A11", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "x", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12"},
	{"xml", flush.Text, "<a>1</a>", "", "<a>", "<a>2</a>"},
	{"bit(3)", flush.Text, "101", "", "1011", "100"},
	{"varbit(5)", flush.Text, "101", "", "101101", "10"},
	{"integer[]", flush.Text, "{1,2}", "", "1,2", "{2,1}"},
	{"numeric(5,1)[]", flush.Text, "{1.20,3}", "{1.2,3.0}", "{3,1.25}", "{1.2}"},
	{"state[]", flush.Text, "{open,paid}", "", "{lost}", "{open}"},
	{"text[][]", flush.Text, "{{a,b},{c,d}}", "", "{{a,b},{c}}", "{{a,b}}"},
	{"int4range", flush.Text, "[1,5]", "[1,6)", "[5,1]", "[1,5)"},
	{"pair", flush.Text, "(1,x)", "", "(x,1)", "(1,y)"},
	{"point", flush.Text, "(1,2)", "", "x", "(1,3)"},
	{"tsvector", flush.Text, "a b", "'a' 'b'", `it's \`, "a"},            // refused like a broken statement
	{"hstore", flush.Text, "a=>1", `"a"=>"1"`, `{"a":1}`, "a=>2"},        // refused like a server error
	{"regclass", flush.Text, "pg_class", "", "no_such_table", "pg_type"}, // refused like a missing table
	{"money", flush.Decimal(10, 2), "12.50", "$12.50", "", "12.51"},
	{"money", flush.Text, "12.50", "$12.50", "12.505", "12.51"},
	{"positive", flush.Int64, "5", "", "-5", "6"},
	{"short", flush.Text, "abc", "", "abcd", "ab"},
	{"price", flush.Float64, "1.234", "1.23", "", "1.24"}, // a domain
	{"stamped", flush.Text, "open", "", "lost", "paid"},   // a domain over a domain over an enum
	{"citext", flush.Text, "Ann", "", "", "ann"},          // keeps the case
	{"varchar(3)", flush.Text, "ab ", "", "ab  ", "ab"},   // PostgreSQL would cut off the space without an error
	{"char(5)", flush.Text, "ab ", "ab", "abcdef", "abc"},
	{"name", flush.Text, "abc", "", "", "abd"},
	{"jsonb", flush.JSON, `{"b":1.50,"a":2}`, `{"a": 2, "b": 1.50}`, "", `{"a":2,"b":1.51}`},
	{"jsonb", flush.Text, `{"b":1,"a":2}`, `{"a": 2, "b": 1}`, "x", `{"b":2,"a":2}`},
	{"jsonb", flush.Int64, "5", "", "", "6"},
	{"smallint", flush.Int64, "32767", "", "32768", "0"},
	{"smallint", flush.Bool, "yes", "1", "", "no"},
	{"integer", flush.Text, "012", "12", "12a", "13"},
	{"integer", flush.Float64, "2.5", "2", "", "2.6"},
	{"integer", flush.Decimal(5, 2), "2.00", "2", "2.5", "3"},
	{"boolean", flush.Text, "yes", "true", "maybe", "no"},
	{"real", flush.Float64, "0.1", "", "1e300", "0.1000001"},
	{"real", flush.Decimal(9, 2), "1234567.89", "1.2345679e+06", "", "1234568"},
	{"double precision", flush.Decimal(20, 2), "123456789012345678.25", "1.2345678901234568e+17", "", "123456789012345699"},
	{"numeric(10,2)", flush.Decimal(12, 4), "1.01", "", "2.005", "1"},
	{"numeric(10,2)", flush.Text, "1.5", "1.50", "x", "1.51"},
	{"numeric(10,2)", flush.Text, "1.50000", "1.50", "1.005", "1.51"},
	{"numeric(10,2)", flush.Text, "150e-2", "1.50", "1005e-3", "1.51"},
	{"numeric(8,2)", flush.Text, "19.990000000000002", "19.99", "29.9900001", "19.979999999999997"},
	{"numeric(8,2)", flush.Decimal(20, 15), "19.990000000000002", "19.99", "29.991", "20"},
	{"numeric", flush.Text, "1.005", "", "x", "1.0051"},
	{"numeric(2,-3)", flush.Text, "5000", "", "5600", "0"},
	{"price", flush.Text, "1.5", "1.50", "1.005", "1.51"},
	{"numeric(10,2)", flush.Float64, "1.234", "1.23", "1e9", "1.236"},
	{"timestamp", flush.Timestamp, "2026-07-01T12:00:00+02:00", "2026-07-01 10:00:00", "", "2026-07-01T10:00:00.000001Z"},
	{"timestamp(0)", flush.Timestamp, "2026-07-01T12:00:00.6Z", "2026-07-01 12:00:01", "", "2026-07-01T12:00:00.4Z"},
	{"timestamptz(3)", flush.Timestamp, "2026-07-01T12:00:00.0006+02:00", "2026-07-01 10:00:00.001+00", "", "2026-07-01T10:00:00Z"},
	{"date", flush.Timestamp, "2026-07-01T01:00:00+02:00", "2026-06-30", "", "2026-07-01T00:00:00Z"},
	{"date", flush.Text, "2026-07-01", "", "2026-02-30", "2026-07-02"},
}

// An ENUM takes a number for a place in its list
// (https://www.tutorialspoint.com/Why-should-we-not-store-a-number-into-a-MySQL-ENUM-column).
// A CHAR loses the spaces at its end (https://dev.mysql.com/doc/refman/8.4/en/char.html).
var oldInnoDB = []oldColumn{
	{"ENUM('open','paid')", flush.Text, "paid", "", "lost", "open"},
	{"ENUM('open','it''s')", flush.Text, "it's", "", "3", "open"},
	{"ENUM('open','paid')", flush.Int64, "2", "paid", "0", "1"},
	{"ENUM('open','paid')", flush.Text, "2", "paid", "-1", "open"},
	{"ENUM('open','paid')", flush.Bytes, "2", "paid", "3", "open"},
	{"SET('admin')", flush.Bool, "yes", "admin", "", "no"},
	{"SET('a','b')", flush.Uint64, "3", "a,b", "4", "0"},
	{"DECIMAL(8,2)", flush.Text, "19.990000000000002", "19.99", "29.9900001", "19.979999999999997"},
	{"DECIMAL(8,2)", flush.Decimal(20, 15), "19.990000000000002", "19.99", "29.991", "20"},
	{"DECIMAL(8,2)", flush.Float64, "19.990000000000002", "19.99", "", "20"},
	{"ENUM('0','1','2')", flush.Int64, "1", "", "3", "0"},
	{"SET('a','b','c')", flush.Text, "c,a", "a,c", "8", "a"},
	{"TIME", flush.Text, "09:30", "09:30:00", "25:61", "09:31"},
	{"YEAR", flush.Int64, "2026", "", "2200", "2027"},
	{"BIT(8)", flush.Uint64, "5", "\x05", "256", "6"},
	{"BIT(1)", flush.Bool, "yes", "\x01", "", "no"},
	{"BINARY(16)", flush.UUID, "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a11", "xa0eebc999c0b4ef8bb6d6bb9bd380a11", "", "a0eebc99-9c0b-4ef8-bb6d-6bb9bd380a12"},
	{"BINARY(4)", flush.Bytes, "ab", "x61620000", "abcde", "abc"},
	{"BOOLEAN", flush.Bool, "yes", "1", "", "no"},
	{"TINYINT UNSIGNED", flush.Int64, "255", "", "-1", "254"},
	{"SMALLINT", flush.Int64, "32767", "", "32768", "32766"},
	{"INT", flush.Text, "000", "0", "abc", "1"},
	{"INT", flush.Float64, "2.6", "3", "1e10", "2.4"},
	{"INT", flush.Decimal(5, 2), "2.00", "2", "2.5", "3"},
	{"INT", flush.Text, "2.0", "2", "2.5", "3"},
	{"INT UNSIGNED", flush.Uint64, "4294967295", "", "4294967296", "4294967294"},
	{"VARCHAR(3)", flush.Text, "ab ", "", "ab  ", "ab"}, // the server would cut off the space without an error
	{"VARCHAR(3) CHARACTER SET latin1 COLLATE latin1_general_ci", flush.Text, "é", "", "日", "É"},
	{"CHAR(5) COLLATE utf8mb4_general_ci", flush.Text, "Ann ", "Ann", "abcdef", "ann"},
	{"FLOAT", flush.Float64, "0.1", "", "1e300", "0.1000001"},
	{"FLOAT", flush.Decimal(5, 2), "0.1", "", "", "0.11"},
	{"FLOAT(7,2)", flush.Float64, "1.235", "1.24", "1e7", "1.246"},
	{"DOUBLE(7,2)", flush.Decimal(5, 3), "1.24", "", "1.255", "1.23"},
	{"DECIMAL(10,2)", flush.Decimal(12, 4), "1.01", "", "2.005", "1"},
	{"DECIMAL(10,2)", flush.Text, "1.5", "1.50", "x", "1.51"},
	{"DECIMAL(10,2)", flush.Text, "150e-2", "1.50", "1.005", "1.51"},
	{"DECIMAL(30,2)", flush.Decimal(30, 3), "1234567890123456789012345.68", "", "1234567890123456789012345.689", "1234567890123456789012345.67"},
	{"DATE", flush.Timestamp, "2026-07-01T01:00:00+02:00", "2026-06-30", "", "2026-07-01T00:00:00Z"},
	{"INT CHECK (v%d > 0)", flush.Int64, "5", "", "-5", "6"},
}

// MariaDB cuts fractions of seconds. Its JSON is a text.
var oldMariaDB = append([]oldColumn{
	{"TIME", flush.Text, "09:30:00.9", "09:30:00", "25:61", "09:30:01"},
	{"INET6", flush.Text, "FE80::1", "fe80::1", "x", "fe80::2"},
	{"JSON", flush.JSON, `{"a":2}`, "", "", `{"a":3}`},
	{"DATETIME", flush.Timestamp, "2026-07-01T12:00:00.9+02:00", "2026-07-01 10:00:00", "", "2026-07-01T10:00:01Z"},
	{"DATETIME(3)", flush.Timestamp, "2026-07-01T10:00:00.1239Z", "2026-07-01 10:00:00.123", "", "2026-07-01T10:00:00.124Z"},
	{"TIMESTAMP NULL", flush.Timestamp, "2026-07-01T12:00:00.9+02:00", "2026-07-01 10:00:00", "1900-01-01T00:00:00Z", "2026-07-01T10:00:01Z"},
}, oldInnoDB...)

// MySQL rounds fractions of seconds (https://dev.mysql.com/doc/refman/8.0/en/fractional-seconds.html), and
// writes JSON in its own way (https://dev.mysql.com/doc/refman/8.4/en/json.html). Its JSON has integers and
// floats, so it would round other numbers (https://bugs.mysql.com/bug.php?id=112904).
var oldMySQL = append([]oldColumn{
	{"TIME", flush.Text, "09:30:00.9", "09:30:01", "25:61", "09:30:00"},
	{"JSON", flush.JSON, `{"b":1.50,"a":2}`, `{"a": 2, "b": 1.5}`, `{"a":12345678901234567890123}`, `{"a":2,"b":1.51}`},
	{"JSON", flush.Text, `{"b":1,"a":2}`, `{"a": 2, "b": 1}`, "x", `{"b":2,"a":2}`},
	{"JSON", flush.Text, "[18446744073709551615]", "", "[12345678901234567890123]", "[1]"},
	{"JSON", flush.Int64, "5", "", "", "6"},
	{"JSON", flush.Decimal(30, 2), "5.25", "", "1234567890123456789012345.68", "6"},
	{"VARCHAR(5)", flush.Text, "Ann", "", "Annabel", "ann"}, // the default collation ignores case and accents
	{"DATETIME", flush.Timestamp, "2026-07-01T12:00:00.9+02:00", "2026-07-01 10:00:01", "", "2026-07-01T10:00:00Z"},
	{"DATETIME(3)", flush.Timestamp, "2026-07-01T10:00:00.1239Z", "2026-07-01 10:00:00.124", "", "2026-07-01T10:00:00.123Z"},
	{"DATETIME", flush.Text, "2026-07-01 10:00:00", "", "0000-00-00 00:00:00", "2026-07-01 10:00:01"},
	{"TIMESTAMP NULL", flush.Timestamp, "2026-07-01T12:00:00.9+02:00", "2026-07-01 10:00:01", "1900-01-01T00:00:00Z", "2026-07-01T10:00:00Z"},
}, oldInnoDB...)

var oldSQLite = []oldColumn{
	{"DATETIME", flush.Timestamp, "2026-07-01T12:00:00+02:00", "2026-07-01T10:00:00Z", "", "2026-07-01T10:00:00.000001Z"},
	{"DATE", flush.Date, "2026-07-01", "", "", "2026-07-02"},
	{"DECIMAL(10,2)", flush.Decimal(10, 2), "12.50", "12.5", "", "12.51"},
	{"DECIMAL(6,2)", flush.Decimal(12, 4), "1.005", "", "", "1.0051"}, // SQLite keeps all digits
	{"DECIMAL(8,2)", flush.Decimal(8, 2), "19.990000000000002", "19.99", "", "20"},
	{"INTEGER", flush.Float64, "2.5", "", "", "2.6"},
	{"REAL", flush.Int64, "2", "", "", "3"},
	{"VARCHAR(3) COLLATE NOCASE", flush.Text, "abcd ", "", "", "Abcd "},
	{"BOOLEAN", flush.Bool, "yes", "1", "", "no"},
	{"TEXT CHECK (v%d IN ('open', 'paid'))", flush.Text, "paid", "", "lost", "open"},
}

const oldTypes = `CREATE TYPE state AS ENUM ('open', 'paid'); CREATE TYPE code AS ENUM ('1', '2'); CREATE TYPE pair AS (a integer, b text);
CREATE DOMAIN positive AS integer CHECK (VALUE > 0); CREATE DOMAIN short AS varchar(3); CREATE DOMAIN price AS numeric(10,2); CREATE EXTENSION citext; CREATE EXTENSION hstore; CREATE DOMAIN inner_state AS state; CREATE DOMAIN stamped AS inner_state`

// TestExistingColumns: values are written to columns of the database's own types, and compared with them. A
// value that a column refuses parks only its own key.
func TestExistingColumns(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	columns := map[string][]oldColumn{"PostgreSQL": oldPostgres, "PostgreSQL behind a pooler": oldPostgres, "MariaDB": oldMariaDB, "MySQL": oldMySQL, "SQLite": oldSQLite}
	storetest.ForDatabases(t, append([]string{"PostgreSQL behind a pooler"}, storetest.Kinds...), func(t *testing.T, database storetest.Database) {
		_, name, _ := strings.Cut(t.Name(), "/")
		db := database.Open(t)
		if strings.HasPrefix(name, "PostgreSQL") {
			for statement := range strings.SplitSeq(oldTypes, ";") {
				storetest.Exec(t, db, statement)
			}
		}
		var mappings []flush.Mapping
		list := flushtest.SampleIfShort(columns[strings.ReplaceAll(name, "_", " ")])
		for i, c := range list {
			declared := strings.ReplaceAll(c.declared, "%d", fmt.Sprint(i))
			storetest.Exec(t, db, fmt.Sprintf("CREATE TABLE old%d (id BIGINT NOT NULL PRIMARY KEY, v%d %s, lockkeeper_version BIGINT NOT NULL DEFAULT 0)", i, i, declared))
			mappings = append(mappings, flush.Mapping{Keys: fmt.Sprintf("old%d:{id}", i), Table: fmt.Sprintf("old%d", i),
				Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: fmt.Sprintf("v%d", i), Field: "v", Type: c.typ}}})
		}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), mappings...)
		assert.NoError(t, env.Sink.CheckTables(t.Context()))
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
		for i, c := range list {
			if c.stored == "" {
				c.stored = c.good
			}
			cast := map[bool]string{true: "::text"}[strings.HasPrefix(name, "PostgreSQL")]
			if got := flushtest.QueryText(t, db, fmt.Sprintf("SELECT id, v%d%s FROM old%d WHERE id < 3 ORDER BY id", i, cast, i)); got != "1 "+c.stored+";2 -" {
				t.Errorf("%s as %s: the table has %q, want %q", c.declared, c.typ, got, c.stored)
			}
		}
		for i, c := range list {
			if c.bad != "" && !strings.Contains(c.declared, "CHECK") { // a CHECK may be about several columns
				if p := env.GetParked(fmt.Sprintf("old%d:3", i)); p.Column != fmt.Sprint("v", i) || !strings.HasPrefix(p.Reason, `the database refuses it: field "v": `) {
					t.Errorf("%s as %s: parked without column or remedy: %+v", c.declared, c.typ, p)
				}
			}
		}
		compareOld(env, list)
		var loadable []flush.Mapping // a float has lost the digits of a decimal
		for i, c := range list {
			if !strings.HasPrefix(string(c.typ), "decimal") || !slices.Contains([]string{"real", "double precision", "FLOAT"}, c.declared) {
				loadable = append(loadable, mappings[i])
			}
		}
		env.WithMappings(loadable...).AssertLoadRoundTrip()
	})
}

// compareOld checks that verify reports no difference if a column only spells a value in its own way. It
// reports all others: in the database, on Redis, and for a value that the column can't have.
func compareOld(env *flushtest.Env, list []oldColumn) {
	env.T.Helper()
	verify := func(what string, differ func(c *oldColumn) int) {
		env.T.Helper()
		found := env.Verify(flush.VerifyOptions{Repair: true})
		for i := range list {
			v, want := found[fmt.Sprint("old", i)], differ(&list[i])
			if v.Differ+v.Unreadable != want || v.Same != 3-want || v.Orphans > 0 {
				env.T.Errorf("%s as %s: %s: want %d differences: %+v", list[i].declared, list[i].typ, what, want, v)
			}
		}
	}
	none := func(*oldColumn) int { return 0 }
	one := func(*oldColumn) int { return 1 }
	verify("flushed", none)
	for i := range list {
		storetest.Exec(env.T, env.DB, fmt.Sprintf("UPDATE old%d SET v%d = (SELECT v%d FROM (SELECT * FROM old%d WHERE id = 4) AS o) WHERE id = 1", i, i, i, i))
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
	verify("spoilt on Redis", func(c *oldColumn) int { return min(1, len(c.bad)) })
}
