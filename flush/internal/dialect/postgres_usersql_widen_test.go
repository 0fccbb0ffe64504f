package dialect_test

import (
	"database/sql"
	"fmt"
	"slices"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// openWithArgumentLog returns a database in the time zone UTC+8 for createRecorder.
func openWithArgumentLog(t *testing.T) *liveDB {
	database := storetest.NewDatabase(t, "PostgreSQL")
	database.URL += "&timezone=Asia/Shanghai"
	db := openLive(t, database)
	db.exec("CREATE TABLE seen (argument text)", "CREATE DOMAIN ratio AS real")
	return db
}

// createRecorder creates a routine that inserts the type and value of its argument a into the table seen.
func (db *liveDB) createRecorder(declaration string) {
	db.exec("CREATE " + declaration + " LANGUAGE sql AS $$ INSERT INTO seen VALUES (concat(pg_typeof(a), ' ', a)) $$")
}

func (db *liveDB) parseCall(text string) *dialect.Statements {
	s, err := db.ParseStatements([]string{text}, []dialect.Column{
		{Name: "n", Type: value.Type{Kind: value.Int64}},
		{Name: "medium", Type: value.Type{Kind: value.Int64}},
		{Name: "large", Type: value.Type{Kind: value.Int64}},
		{Name: "price", Type: value.Type{Kind: value.Float64}},
		{Name: "at", Type: value.Type{Kind: value.Timestamp}, NamesStoredZone: true},
		{Name: "j", Type: value.Type{Kind: value.JSON}},
	})
	db.requireNoError(err)
	return s
}

// assertArgument binds and runs a statement twice: for a single row, and for enough rows to use a loop.
func (db *liveDB) assertArgument(s *dialect.Statements, want string) {
	db.t.Helper()
	row := []any{int64(1), int64(40000), int64(5e9), 1234567.89, time.Date(2026, 1, 1, 20, 0, 0, 0, time.UTC), "{}"}
	for _, count := range []int{1, 20} {
		db.exec("DELETE FROM seen")
		db.requireNoError(s.Probe(db.t.Context(), db.pool))
		db.requireNoError(db.commit(func(tx *sql.Tx) error {
			return s.Run(db.t.Context(), tx, slices.Repeat([][]any{row}, count), dialect.Locking{})
		}))
		db.assertQuery("SELECT DISTINCT argument FROM seen", want)
	}
}

// The server prefers an overload that matches exactly, and then one with a preferred type, such as double precision:
// https://www.postgresql.org/docs/current/typeconv-func.html
func TestFunctionArgumentsAreNotNarrowed(t *testing.T) {
	const (
		price = "double precision 1234567.89"
		at    = "timestamp with time zone 2026-01-02 04:00:00+08"
		large = "bigint 5000000000"
	)
	db := openWithArgumentLog(t)
	for name, c := range map[string]struct {
		overloads       []string
		arguments, want string
	}{
		"float":       {overloads: []string{"a float8, n int"}, arguments: ":price, :n", want: price},
		"time":        {overloads: []string{"v float8, a timestamptz, n int"}, arguments: ":price, :at, :n", want: at},
		"bigint":      {overloads: []string{"a bigint, j jsonb"}, arguments: ":large, :j", want: large},
		"integer":     {overloads: []string{"a int, n int"}, arguments: ":medium, :n", want: "integer 40000"},
		"to numeric":  {overloads: []string{"a numeric, n int"}, arguments: ":large, :n", want: "numeric 5000000000"},
		"expression":  {overloads: []string{"a bigint, n int"}, arguments: "abs(:large) + 0, :n", want: large},
		"named":       {overloads: []string{"n int, a timestamptz"}, arguments: "a => :at, n := :n", want: at},
		"default":     {overloads: []string{"a timestamptz, n int, m int = 0"}, arguments: ":at, :n", want: at},
		"after array": {overloads: []string{"m int[], a timestamptz, n int"}, arguments: "ARRAY[1, 2], :at, :n", want: at},
		"variadic":    {overloads: []string{"a timestamptz, VARIADIC n int[]"}, arguments: ":at, 1, :n", want: at},

		"overload of another length": {overloads: []string{"a float8, n int", "a real"}, arguments: ":price, :n", want: price},
		"overload with text":         {overloads: []string{"a timestamptz, n int", "a text, n int"}, arguments: ":at, :n", want: at},
		"overload of another argument": {
			overloads: []string{"v real, a float8, n int", "v float8, a float8, n int"},
			arguments: ":price, :price, :n", want: price,
		},

		"keeps real overload": {
			overloads: []string{"a float8, n int", "a real, n int"}, arguments: ":price, :n", want: "real 1.2345679e+06",
		},
		"keeps integer overload": {
			overloads: []string{"a bigint, j jsonb", "a int, j jsonb"}, arguments: ":n, :j", want: "integer 1",
		},
		"keeps text overload": {
			overloads: []string{"a bigint, j jsonb", "a text, j jsonb"}, arguments: ":n, :j", want: "text 1",
		},
		"keeps preferred overload": {
			overloads: []string{"a bigint, j jsonb", "a float8, j jsonb"}, arguments: ":n, :j", want: "double precision 1",
		},
		"keeps timestamp overload": {
			overloads: []string{"a timestamptz, n int", "a timestamp, n int"},
			arguments: ":at, :n", want: "timestamp without time zone 2026-01-01 20:00:00",
		},
	} {
		t.Run(name, func(t *testing.T) {
			db := db.withT(t)
			for _, parameters := range c.overloads {
				db.createRecorder(fmt.Sprintf("FUNCTION %q(%s) RETURNS void", name, parameters))
			}

			db.assertArgument(db.parseCall(fmt.Sprintf("SELECT %q(%s)", name, c.arguments)), c.want)
		})
	}
}

func TestArgumentFollowsMigrationToAWiderType(t *testing.T) {
	db := openWithArgumentLog(t)
	db.exec("CREATE SCHEMA shop")
	db.createRecorder("PROCEDURE shop.put(a ratio, n int)")
	call := db.parseCall("CALL Shop.Put(:price, :n)")
	db.assertArgument(call, "ratio 1.2345679e+06")

	db.exec("DROP PROCEDURE shop.put")
	db.createRecorder("PROCEDURE shop.put(a float8, n int)")

	db.assertArgument(call, "double precision 1234567.89")
}
