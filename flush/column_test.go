package flush_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestEachTypeStoresValidValuesAndParksOthers(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "v:{k}", Table: "v", Create: true, Key: []flush.Column{{Name: "k", Type: flush.Text}},
		Columns: []flush.Column{
			{Name: "t", Type: flush.Text}, {Name: "b", Type: flush.Bytes}, {Name: "i", Type: flush.Int64},
			{Name: "f", Type: flush.Float64}, {Name: "o", Type: flush.Bool}, {Name: "j", Type: flush.JSON},
		},
	}
	good := []struct{ column, value, want string }{
		{"t", "", "text "}, {"t", "Ünï 🙂", "text Ünï 🙂"}, {"t", "123", "text 123"}, {"t", "1e3", "text 1e3"},
		{"b", "", "blob x"}, {"b", "\x00\xff a", "blob x00ff2061"}, {"b", "12", "blob x3132"},
		{"i", "0", "integer 0"}, {"i", "-9223372036854775808", "integer -9223372036854775808"},
		{"i", "9223372036854775807", "integer 9223372036854775807"},
		{"i", "9007199254740993", "integer 9007199254740993"},
		{"i", "007", "integer 7"}, {"i", "1.0", "integer 1"}, {"i", "+1", "integer 1"},
		{"f", "0.1", "real 0.1"}, {"f", "5", "real 5"}, {"f", "-1.5e300", "real -1.5e+300"}, {"f", "-0", "real 0"},
		{"o", "1", "integer 1"}, {"o", "TRUE", "integer 1"},
		{"o", "No", "integer 0"}, {"o", "f", "integer 0"}, {"o", "on", "integer 1"},
		{"j", `{"a": 12345678901234567890.10}`, `text {"a": 12345678901234567890.10}`},
		{"j", "null", "text null"}, {"j", `"x"`, `text "x"`},
	}
	bad := []struct{ column, value, reason string }{
		{"t", "a\x00b", "NUL"}, {"t", "\xff", "not UTF-8"},
		{"i", "", "64-bit integer"}, {"i", "1.5", "64-bit integer"},
		{"i", "+-1", "64-bit integer"}, {"i", " 1", "64-bit integer"},
		{"i", "9223372036854775808", "64-bit integer"},
		{"i", "1_000", "64-bit integer"}, {"i", "0x10", "64-bit integer"},
		{"f", "1e-400", "too small for a float64"}, {"f", "", "decimal number"},
		{"f", "NaN", "decimal number"}, {"f", "-inf", "decimal number"}, {"f", "1e400", "float64"},
		{"f", "0x1p4", "decimal number"}, {"f", "1_0", "decimal number"}, {"f", "1,5", "decimal number"},
		{"o", "", "bool"}, {"o", "2", "bool"}, {"o", "onn", "bool"},
		{"j", "", "JSON"}, {"j", "{", "JSON"}, {"j", "{'a':1}", "JSON"},
		{"j", "\"\xff\"", "UTF-8"}, {"j", "1 2", "JSON"},
	}

	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.Config.MaxParked = 1
		for i, g := range good {
			env.SetMarked(fmt.Sprintf("v:good-%d", i), g.column, g.value)
		}
		for i, b := range bad {
			env.SetMarked(fmt.Sprintf("v:bad-%d", i), b.column, b.value)
		}

		env.AssertStats(env.RunPass(), flush.Stats{Keys: len(good) + len(bad), Upserts: len(good), Parked: len(bad)})

		for i, g := range good {
			query := fmt.Sprintf("SELECT typeof(%[1]s), %[1]s FROM v WHERE k = 'good-%[2]d'", g.column, i)
			env.AssertRows(query, g.want)
		}
		for i, b := range bad {
			env.AssertParked(fmt.Sprintf("v:bad-%d", i), b.reason)
			env.AssertParked(fmt.Sprintf("v:bad-%d", i), `"column":"`+b.column+`"`)
		}
	}, m)
}

func TestColumnOptionsHandleEmptyMissingAndNullValues(t *testing.T) {
	t.Parallel()
	defaultValue := "1.50"
	columns := []flush.Column{
		{Name: "plain", Type: flush.Int64},
		{Name: "required", Type: flush.Text, Required: true},
		{Name: "defaulted", Type: flush.Decimal(10, 2), Default: &defaultValue},
		{Name: "nulls", Type: flush.Int64, Nulls: []string{"null", "\\N"}},
		{Name: "empty_null", Type: flush.Int64, Empty: flush.EmptyNull},
		{Name: "empty_park", Type: flush.Text, Empty: flush.EmptyPark},
		{Name: "rounded", Type: flush.Decimal(5, 1), Round: true},
		{Name: "replaced", Type: flush.Text, Replace: true},
		{Name: "required_null", Type: flush.Int64, Nulls: []string{"null"}, Empty: flush.EmptyNull, Required: true},
	}
	hashMapping := flush.Mapping{
		Keys: "r:{id}", Table: "r", Create: true, Key: flushtest.Columns("id int64"), Columns: columns,
	}
	documentMapping := hashMapping
	documentMapping.Keys, documentMapping.Table, documentMapping.Source = "j:{id}", "j", flush.Documents

	// A case without a row is parked, and badColumn is the column that gets the blame.
	requiredFields := []string{"required", "x", "required_null", "7"}
	hashes := []struct {
		fields         []string // in addition to requiredFields
		row, badColumn string
	}{
		{row: "- x 1.50 - - - - - 7"},
		{
			fields: []string{"plain", "5", "required", "", "defaulted", "2", "empty_park", "y", "replaced", ""},
			row:    "5  2.00 - - y -  7",
		},
		{fields: []string{"nulls", "null", "empty_null", ""}, row: "- x 1.50 - - - - - 7"},
		{fields: []string{"nulls", "\\N", "empty_null", "3"}, row: "- x 1.50 - 3 - - - 7"},
		{fields: []string{"rounded", "2.25", "replaced", "a\xff\xfe\x00b"}, row: "- x 1.50 - - - 2.3 a\uFFFD\uFFFDb 7"},
		{fields: []string{"rounded", "-2.25"}, row: "- x 1.50 - - - -2.3 - 7"},
		{fields: []string{"rounded", "9999.94"}, row: "- x 1.50 - - - 9999.9 - 7"},
		{fields: []string{"rounded", "9999.95"}, badColumn: "rounded"},
		{fields: []string{"plain", ""}, badColumn: "plain"},
		{fields: []string{"plain", "null"}, badColumn: "plain"},
		{fields: []string{"defaulted", ""}, badColumn: "defaulted"},
		{fields: []string{"defaulted", "1.234"}, badColumn: "defaulted"},
		{fields: []string{"nulls", "NULL"}, badColumn: "nulls"},
		{fields: []string{"empty_park", ""}, badColumn: "empty_park"},
		{fields: []string{"required_null", "null"}, badColumn: "required_null"},
		{fields: []string{"required_null", ""}, badColumn: "required_null"},
	}
	documents := []struct{ text, row, badColumn string }{
		{text: `{"required": "x", "required_null": 7}`, row: "- x 1.50 - - - - - 7"},
		{
			text: `{"required": "", "required_null": "7", "plain": null, "defaulted": null, ` +
				`"rounded": 1.25, "replaced": "a\u0001"}`,
			row: "-  - - - - 1.3 a\x01 7",
		},
		{
			text: `{"required": 12.50, "required_null": 7, "plain": -9223372036854775808, "nulls": "null"}`,
			row:  "-9223372036854775808 12.50 1.50 - - - - - 7",
		},
		{text: `{"required": true, "required_null": 7}`, row: "- true 1.50 - - - - - 7"},
		{text: `{"required": null, "required_null": 7}`, badColumn: "required"},
		{text: `{"required": [], "required_null": 7}`, badColumn: "required"},
		{text: `{"required_null": 7}`, badColumn: "required"},
		{text: `{"required": "x", "required_null": null}`, badColumn: "required_null"},
		{text: `{"required": "x", "required_null": 7, "plain": 1.0}`, row: "1 x 1.50 - - - - - 7"},
		{text: `{"required": "x", "required_null": 7, "plain": 1.5}`, badColumn: "plain"},
		{text: `{"required": "x", "required_null": 7, "plain": 9223372036854775808}`, badColumn: "plain"},
		{text: `[1]`, badColumn: "required"},
		{text: `{"required": "x"`},
		{text: ``},
	}

	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		parked := 0
		for i, hash := range hashes {
			env.SetMarked(fmt.Sprint("r:", i), slices.Concat(requiredFields, hash.fields)...)
			if hash.row == "" {
				parked++
			}
		}
		env.SetMarked("r:100", "other", "x", "required_null", "7") // without the required field
		parked++
		for i, document := range documents {
			env.DoMarked(fmt.Sprint("j:", i), "SET", document.text)
			if document.row == "" {
				parked++
			}
		}

		keys := len(hashes) + len(documents) + 1
		env.AssertStats(env.RunPass(), flush.Stats{Keys: keys, Upserts: keys - parked, Parked: parked})

		assertOutcome := func(table string, id int, row, badColumn string) {
			t.Helper()
			const names = "plain, required, defaulted, nulls, empty_null, empty_park, rounded, replaced, required_null"
			env.AssertRows(fmt.Sprintf("SELECT %s FROM %s WHERE id = %d", names, table, id), row)
			if row == "" {
				entry := env.GetParked(fmt.Sprint(table, ":", id))
				assert.Equal(t, entry.Column, badColumn, entry.Key, entry.Reason)
			}
		}
		for i, hash := range hashes {
			assertOutcome("r", i, hash.row, hash.badColumn)
		}
		assertOutcome("r", 100, "", "required")
		for i, document := range documents {
			assertOutcome("j", i, document.row, document.badColumn)
		}
	}, hashMapping, documentMapping)
}

func TestSerializedRubyAndPHPScalarsAreParked(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "theme:{id}", Follow: true, Table: "theme", Create: true,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("name text", "raw bytes", "kept text", "n int64"),
	}
	m.Columns[2].KeepSerialized = true
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "theme:1", "name", `s:4:"dark";`)
	env.Do("HSET", "theme:2", "name", "\x04\x08I\"\x09dark\x06:\x06ET")
	env.Do("HSET", "theme:3", "n", "i:5;")
	env.Do("HSET", "theme:4", "name", `s:5:"dark";`, "raw", "N;", "kept", "b:1;")
	env.Do("HSET", "theme:5", "name", "a:1:{i:0;N;}")
	env.Do("HSET", "theme:6", "name", `O:3:"Box":0:{}`)

	env.RunPass()

	env.AssertRows("SELECT id, name, raw, kept FROM theme",
		`4 s:5:"dark"; x4e3b b:1;;5 a:1:{i:0;N;} - -;6 O:3:"Box":0:{} - -`)
	env.AssertParked("theme:1", "PHP's serialize")
	env.AssertParked("theme:2", "Ruby's Marshal")
	env.AssertParked("theme:3", "PHP's serialize")
}

// The advice for a null in a NOT NULL column works, although the mapping has a default already.
func TestRequiredDefaultReplacesNull(t *testing.T) {
	t.Parallel()
	zero := "0"
	m := flush.Mapping{
		Keys: "try:{id}", Source: flush.Documents, Follow: true, Table: "try",
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("n int64"),
	}
	m.Columns[0].Default = &zero
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Exec("CREATE TABLE try (id integer PRIMARY KEY, n integer NOT NULL)")
	env.Do("SET", "try:1", `{"n": null}`)

	env.RunPass()
	env.AssertParked("try:1", "add required: true")

	m.Columns[0].Required = true
	env.EditMappings(m)
	env.RunPass()
	env.AssertRows("SELECT id, n FROM try", "1 0")
}

func TestStoredInConvertsTimesToColumnZone(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		query := env.CreateVisits()
		env.Do("HSET", "visit:1", "wall", "2026-03-02T00:00:00Z", "moment", "2026-03-02T00:00:00Z")
		env.Do("HSET", "visit:2", "wall", "2026-03-02 09:00:00", "moment", "2026-03-02 09:00:00")
		const want = "2026-03-02 08:00:00 2026-03-02 00:00:00;2026-03-02 09:00:00 2026-03-02 01:00:00"

		env.RunPass()
		env.AssertRows(query, want)

		ahead := "UTC_TIMESTAMP() + INTERVAL 7 HOUR"
		if env.Database.Kind == sqlfence.Postgres {
			ahead = "now() AT TIME ZONE 'UTC' + interval '7 hours'"
		} else if !env.Database.IsMySQL() {
			ahead = "datetime('now', '+7 hours')"
		}
		env.AssertRows("SELECT count(*) FROM visit WHERE made > "+ahead, "2")
		env.AssertNoDifference()

		env.Do("FLUSHALL")
		env.Load(flush.LoadOptions{})
		env.AssertReply("2026-03-02T08:00:00+08:00", "HGET", "visit:1", "wall")

		// Parameters of custom SQL are converted too.
		m := flushtest.Visits()
		m.Name, m.Keys = "new", "new:{id}"
		m.Table = ""
		m.Take = true
		m.Follow = false
		m.Absent = ""
		m.Values, m.Columns = m.Columns[:1], nil
		m.NoRow = flush.NoRowDrop
		m.SQL = []string{"UPDATE visit SET wall = :wall WHERE id = :id"}
		env.EditMappings(m)
		env.Do("HSET", "new:1", "wall", "2026-03-02T03:00:00Z")
		env.RunPass()
		env.AssertRows(query, strings.Replace(want, "08:00", "11:00", 1))
	}, flushtest.Visits())
}

// When daylight saving time ends, two hours have the same local time.
func TestStoredInMergesRepeatedHour(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "hits", Each: &flush.Each{Name: "{wall}"}, Take: true, Table: "hits",
		Key:     []flush.Column{{Name: "wall", Type: "timestamp(s)", StoredIn: "Europe/Berlin"}},
		Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		typ := "datetime"
		if env.Database.Kind == sqlfence.Postgres {
			typ = "timestamp"
		}
		env.Exec("CREATE TABLE hits (wall " + typ + " PRIMARY KEY, n bigint)")

		const midnight = 1792886400 // 2026-10-25T00:00:00Z
		const hour = 3600
		for range 2 {
			env.Do("HSET", "hits", midnight, 1, midnight+hour, 10, midnight+2*hour, 100)
			env.RunPass()
		}

		env.AssertRows("SELECT n FROM hits WHERE wall = '2026-10-25 02:00:00'", "22")
		env.AssertRows("SELECT n FROM hits WHERE wall = '2026-10-25 03:00:00'", "200")
	}, m)
}
