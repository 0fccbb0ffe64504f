package dialect_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// placeholders holds each server's limit on placeholders per statement.
var placeholders = map[sqlfence.Dialect]int{sqlfence.SQLite: 32766, sqlfence.MySQL: 65535, sqlfence.MariaDB: 65535}

// Every row is sent once and in order, however many there are.
func TestStatementsStayWithinServerLimits(t *testing.T) {
	const argsPerRow, maxStatementBytes = 8, 4 << 20 // seven columns and the version
	long := strings.Repeat("x", 600_000)
	for d, maxArgs := range placeholders {
		for _, n := range []int{1, 2, 24, 25, 26, 49, 50, 112, 113, 224, 225, 300, 500, 1024, 1025, 1999} {
			t.Run(fmt.Sprintf("%d rows on %s", n, d), func(t *testing.T) {
				r := newFakeDB(t, d)
				tab := table(t, "t", 1, 1, "k int64", "a text", "b text", "c text", "d text", "e text", "f text")
				var rows [][]any
				for i := range n {
					rows = append(rows, []any{int64(i), "a", "b", nil, "d", long[:i%7*100_000], "f"})
				}

				calls, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
				require.NoError(t, err)

				next := int64(0)
				open := 0
				for _, c := range calls {
					open += map[string]int{"prepare": 1, "close": -1}[c.kind]
					if c.kind != "exec" && c.kind != "run" {
						continue
					}
					require.Equal(t, strings.Count(c.text, "?"), len(c.args), "placeholders")
					require.LessOrEqual(t, len(c.args), maxArgs)
					bytes := 0
					for i := 0; i < len(c.args); i += argsPerRow {
						assertIdentical(t, c.args[i], next, "key")
						assertIdentical(t, c.args[i+7], int64(5), "version")
						bytes += len(c.args[i+5].(string))
						next++
					}
					assert.LessOrEqual(t, bytes, maxStatementBytes)
				}
				assert.Equal(t, next, int64(n), "rows sent")
				assert.Equal(t, open, 0, "statements left open")
			})
		}
	}
}

// A large batch is one prepared statement that runs several times. A small batch is not prepared, and neither
// is PostgreSQL's, which is always one statement.
func TestOnlyLargeBatchesArePrepared(t *testing.T) {
	for d, tt := range map[sqlfence.Dialect]struct {
		groupSize, rows int
		want            string
	}{
		sqlfence.SQLite:   {groupSize: 25, rows: 259, want: "prepare run run run run run run run run run run exec close"},
		sqlfence.MariaDB:  {groupSize: 1024, rows: 2590, want: "prepare run run exec close"},
		sqlfence.Postgres: {groupSize: 100, rows: 2590, want: "exec"},
	} {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			tab := table(t, "t", 1, 1, "k int64", "a text", "b text", "c text", "d text", "e text", "f text")
			var rows [][]any
			for i := range tt.rows {
				rows = append(rows, []any{int64(i), "a", "b", "c", "d", "e", "f"})
			}
			upsert := func(n int) string {
				calls, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows[:n], nil, 5) })
				require.NoError(t, err)
				return callKinds(withoutQueries(calls))
			}

			assert.Equal(t, upsert(tt.rows), tt.want)
			assert.Equal(t, upsert(tt.groupSize), "exec", "one full group")
			assert.Equal(t, upsert(20), "exec", "small batch")
		})
	}
}

// withoutQueries removes the lookups that precede a write.
func withoutQueries(calls []call) []call {
	return slices.DeleteFunc(calls, func(c call) bool { return c.kind == "query" })
}

func callKinds(calls []call) string {
	var out []string
	for _, c := range calls {
		out = append(out, c.kind)
	}
	return strings.Join(out, " ")
}

// If the driver interpolated the value, escaping could push the statement over the server's size limit.
func TestLargeValueIsSentAloneAndPrepared(t *testing.T) {
	for d := range placeholders {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			tab := table(t, "t", 1, 1, "k int64", "a text")
			large := strings.Repeat("'", 12<<20)
			rows := [][]any{{int64(1), "x"}, {int64(2), large}, {int64(3), "y"}}

			calls, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
			require.NoError(t, err)

			calls = withoutQueries(calls)
			require.Equal(t, callKinds(calls), "exec prepare run close exec")
			require.Equal(t, len(calls[2].args), 3, "the arguments of one row")
			assert.True(t, calls[2].args[1] == large, "the prepared statement must receive the large value")
		})
	}
}

func TestPostgresArraysAreSplitBySize(t *testing.T) {
	r := newFakeDB(t, sqlfence.Postgres)
	tab := table(t, "t", 1, 1, "k int64", "a text")
	var rows [][]any
	large := strings.Repeat("x", 1<<20)
	for i := range 20 {
		rows = append(rows, []any{int64(i), large})
	}

	calls, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
	require.NoError(t, err)

	calls = withoutQueries(calls)
	sent := 0
	for _, c := range calls {
		assert.LessOrEqual(t, len(c.args[1].(string)), 9<<20)
		sent += strings.Count(c.args[0].(string), ",") + 1
	}
	assert.Equal(t, sent, 20)
	assert.Len(t, calls, 3)
}

func TestManyPKPrefixesAreSplitAcrossStatements(t *testing.T) {
	for d := range placeholders {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			tab := table(t, "t", 3, 2, "k int64", "m text", "a text")
			var pkPrefixes [][]any
			for i := range 450 {
				pkPrefixes = append(pkPrefixes, []any{int64(i), "m"})
			}

			calls, err := r.inTx(t, func(tx *sql.Tx) error { return removeRows(t.Context(), r.db, tx, tab, pkPrefixes, 7) })
			require.NoError(t, err)
			assert.Equal(t, callKinds(withoutQueries(slices.Clone(calls))), "prepare run run run run exec close")
			for _, c := range calls {
				if len(c.args) > 0 {
					assert.Equal(t, c.args[len(c.args)-1], any(int64(7)), "the version must come last")
				}
			}

			calls, err = r.inTx(t, func(tx *sql.Tx) error {
				_, err := r.db.Read(t.Context(), tx, tab, pkPrefixes, readLimit)
				return err
			})
			require.NoError(t, err)
			assert.Equal(t, callKinds(calls), "query query query query query")
		})
	}
}

// After an error no further statement runs. The error names the table, and wraps the driver's error.
func TestDriverErrorStopsBatch(t *testing.T) {
	for _, d := range allDialects {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			r.fail = errors.New("no")
			tab := table(t, "tab", 1, 1, "k int64", "a text")
			var rows [][]any
			for i := range 1000 {
				rows = append(rows, []any{int64(i), "a"})
			}

			calls, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
			assertTableError(t, err, r.fail)
			runs := strings.Count(callKinds(calls), "run") + strings.Count(callKinds(calls), "exec")
			assert.LessOrEqual(t, runs, 1, callKinds(calls))

			_, err = r.inTx(t, func(tx *sql.Tx) error { return removeRows(t.Context(), r.db, tx, tab, [][]any{{int64(1)}}, 5) })
			assertTableError(t, err, r.fail)

			_, err = r.db.Read(t.Context(), r.pool, tab, [][]any{{int64(1)}}, readLimit)
			assertTableError(t, err, r.fail)

			_, err = r.db.Keys(t.Context(), r.pool, tab, nil, 1)
			assertTableError(t, err, r.fail)
			assertTableError(t, r.db.Probe(t.Context(), r.pool, tab), r.fail)
		})
	}
}

func assertTableError(t *testing.T, err, want error) {
	t.Helper()
	assert.ErrorIs(t, err, want)
	assert.ErrorContains(t, err, `"tab"`)
}
