package dialect_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// withDecimal returns one row for runStatements, in which :d has the given value.
func withDecimal(d any) [][]any { return [][]any{{int64(7), "ok", d}} }

// SQLite's own result for a literal is the reference.
func TestSQLiteComputesWithADecimalAsWithALiteral(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "SQLite"))
	db.exec("CREATE TABLE t (result, price decimal(12,2), untyped)", "INSERT INTO t VALUES (NULL, 5, 5)")

	for _, expression := range []string{
		"20 - 15 = :d", "price + 0 == :d", "untyped=:d AND :n = 7", "untyped != :d", "untyped <> :d", ":d = untyped", ":d = :d",
		"10 = :d * 2", "price + 0 IS :d", "price IS NOT :d", "5 IS DISTINCT FROM :d", ":d IS 5", "6 >= :d", "(:d) > 100",
		"6 BETWEEN :d AND 10", "6 BETWEEN 1 AND :d", ":d NOT BETWEEN 1 AND 10",
		"5 IN (:n, :d)", "untyped NOT IN (:d, :n)", ":d NOT IN (5)", "5 IN (SELECT :d)",
		"(1, 5) IN (VALUES (1, :d))", "(1, 5) = (1, :d)",
		"coalesce(:d, 0) > 100", "100 < ifnull(:d, 0)", "price = coalesce(:d, 0)", "coalesce(:d, 0) = price + 0",
		"untyped = coalesce(:d, 0) AND :n = 7", "coalesce(price, 0) <> ifnull(:d, 0)", "price = coalesce(:d, :n)",
		"iif(1, :d, 0) > 100", "iif(1, untyped = :d, 0)", "(SELECT :d) > 100", "NOT (:d) > 100",
		"CASE :d WHEN 5 THEN 1 END", "CASE 5 WHEN :d THEN 1 END", "CASE WHEN 1 THEN :d END > 100",
		"CASE WHEN 0 THEN CASE 1 WHEN 1 THEN 1 END ELSE :d END = 5",
		"max(1, :d / 2)", "min(100, (:d))", "max(100, coalesce(:d, 0))", "nullif(:d, 5)", "2 < :d / 2",
		"-:d", "+:d", "abs(:d)", "round(:d)", "typeof(:d)", "json_object('a', :d) ->> 'a'",
	} {
		for _, d := range []any{"5.00", "5", "-0.25", "9007199254740993", nil} {
			literal := "NULL"
			if d != nil {
				literal = " " + d.(string)
			}
			withLiteral := strings.NewReplacer(":d", literal, ":n", "7").Replace(expression)
			want := storetest.QueryValue[string](t, db.pool, "SELECT quote("+withLiteral+") FROM t")

			db.requireNoError(db.runStatements(withDecimal(d), "UPDATE t SET result = "+expression))
			got := storetest.QueryValue[string](t, db.pool, "SELECT quote(result) FROM t")
			assert.Equal(t, got, want, expression, d)
		}

		for n := range expression { // an unfinished statement must not cause a panic
			_, _ = db.probeStatements("SELECT "+expression[:n], "SELECT "+expression[n:])
		}
	}
}

const longDecimal = "12345678901234567.80"

func TestSQLiteStoresAllDigitsOfADecimal(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "SQLite"))
	db.exec("CREATE TABLE t (k INTEGER PRIMARY KEY, v TEXT)")

	for _, text := range []string{
		"REPLACE INTO t VALUES (1, :d)",
		"REPLACE INTO t (v, k) VALUES (0, 2), (:d, 1) RETURNING k",
		"REPLACE INTO t (v, k) SELECT DISTINCT :d AS v, 1 WHERE :d > 0",
		"REPLACE INTO t SELECT 1, coalesce(:d, 0) FROM t",
		"REPLACE INTO t SELECT * FROM (SELECT 1, :d)",
		"WITH x (k, v) AS (VALUES (1, :d)) REPLACE INTO t SELECT * FROM x",
		"INSERT INTO t VALUES (1, :d) ON CONFLICT DO UPDATE SET v = excluded.v",
		"INSERT INTO t VALUES (1, 0) ON CONFLICT DO UPDATE SET v = :d WHERE 1",
		`UPDATE t SET k = (SELECT 1), "v" = :d`,
		"UPDATE t SET (k, v) = (1, :d)",
		"UPDATE t SET v = ((SELECT :d))",
		"UPDATE t SET v = coalesce(:d, v)",
		"UPDATE t SET v = :d WHERE coalesce(:d, '0.00') = '" + longDecimal + "'",
		"UPDATE t SET v = iif(:d > 0, :d, 0)",
		"UPDATE t SET v = CASE WHEN :d < 0 THEN 0 ELSE CASE WHEN 1 THEN :d END END",
		"UPDATE t SET v = '' || :d",
		"UPDATE t SET v = CAST(:d AS TEXT)",
		"UPDATE t SET v = printf('%s', :d)",
		"UPDATE t SET v = json_object('a', :d) -> 'a'",
	} {
		db.exec("REPLACE INTO t VALUES (1, '')", "DELETE FROM t WHERE k > 1")
		db.requireNoError(db.runStatements(withDecimal(longDecimal), text))
		assert.Equal(t, storetest.QueryValue[string](t, db.pool, "SELECT v FROM t WHERE k = 1"), longDecimal, text)
	}
}

func TestSQLiteFindsADecimalInATextColumn(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "SQLite"))
	db.exec("CREATE TABLE t (name TEXT, v TEXT UNIQUE, found)",
		"INSERT INTO t (name, v) VALUES ('equal', '"+longDecimal+"'), ('near', '12345678901234567.81'), ('small', '9.00')")

	for condition, want := range map[string]string{
		"v = :d":                  "equal",
		"v IN (0, :d)":            "equal",
		"v IN (SELECT :d)":        "equal",
		"t.v IS :d":               "equal",
		"v = coalesce(:d, v)":     "equal",
		"coalesce(:d, v) = t.v":   "equal",
		"coalesce(v, '') = :d":    "equal",
		"v != :d":                 "near,small",
		"v <> coalesce(:d, v)":    "near,small",
		"v IS DISTINCT FROM :d":   "near,small",
		"v < :d":                  "small",
		"v NOT BETWEEN :d AND :d": "small",

		"coalesce(v, '') = coalesce(:d, '')": "equal",
		"ifnull(v, 0) <> ifnull(:d, 0)":      "near,small",
	} {
		db.requireNoError(db.runStatements(withDecimal(longDecimal), "UPDATE t SET found = 0", "UPDATE t SET found = 1 WHERE "+condition))
		got := storetest.QueryValue[string](t, db.pool, "SELECT coalesce(group_concat(name), '') FROM t WHERE found")
		assert.Equal(t, got, want, condition)
	}
}
