package dialect_test

import (
	"database/sql"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// Read returns the same Go types as Convert, sorted by value.Compare regardless of the database's order.
func TestReadNormalizesAndSortsRows(t *testing.T) {
	at := time.Date(2026, 11, 30, 23, 59, 59, 123456000, time.UTC)
	want := [][]any{
		{"A", int64(2), at, true, "1.50", uint64(1<<64 - 1)},
		{"a", int64(-3), nil, nil, nil, nil},
		{"a", int64(10), at, false, "0.00", uint64(7)},
	}
	for d, answer := range map[sqlfence.Dialect][][]any{
		sqlfence.SQLite: {
			{"a", int64(10), "2026-11-30T23:59:59.123456Z", int64(0), "0.00", "7"},
			{"a", int64(-3), nil, nil, nil, nil},
			{"A", int64(2), "2026-11-30T23:59:59.123456Z", int64(1), "1.50", "18446744073709551615"},
		},
		sqlfence.Postgres: {
			{"a", int64(10), at.In(time.FixedZone("", -5*3600)), false, "0", "7"},
			{"a", int64(-3), nil, nil, nil, nil},
			{"A", int64(2), at, true, "1.5", "18446744073709551615"},
		},
		sqlfence.MariaDB: {
			{[]byte("a"), int64(10), []byte("2026-11-30 23:59:59.123456"), int64(0), []byte("0.00"), uint64(7)},
			{[]byte("a"), int64(-3), nil, nil, nil, nil},
			{[]byte("A"), int64(2), []byte("2026-11-30 23:59:59.123456"), int64(1), []byte("1.50"), uint64(1<<64 - 1)},
		},
	} {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			r.answer = func(string, []any) [][]any { return answer }
			tab := table(t, "t", 2, 1, "k text", "n int64", "at timestamp", "ok bool", "d decimal(5,2)", "u uint64")

			got, err := r.db.Read(t.Context(), r.pool, tab, [][]any{{"A"}, {"a"}}, readLimit)
			require.NoError(t, err)
			assertIdentical(t, got, want, "rows")

			r.answer = func(string, []any) [][]any { return [][]any{answer[0][:1], answer[2][:1]} }
			got, err = r.db.Keys(t.Context(), r.pool, tab, nil, 7)
			require.NoError(t, err)
			assertIdentical(t, got, [][]any{{"a"}, {"A"}}, "keys")
		})
	}
}

// A value that is invalid for its type is returned as Unreadable, which Keys and Apply accept as a key.
func TestUnreadableValueIsUsableAsKey(t *testing.T) {
	for _, d := range allDialects {
		t.Run("fake "+d.String(), func(t *testing.T) {
			r := newFakeDB(t, d)
			tab := table(t, "t", 1, 1, "k uint64", "at timestamp", "day date")
			r.answer = func(string, []any) [][]any { return [][]any{{"007", "soon", []byte("0000-00-00")}} }

			rows, err := r.db.Read(t.Context(), r.pool, tab, [][]any{{uint64(7)}}, readLimit)
			require.NoError(t, err)
			for i, text := range []string{`"007"`, `"soon"`, `"0000-00-00"`} {
				u, ok := rows[0][i].(dialect.Unreadable)
				require.True(t, ok, "want an Unreadable", rows[0][i])
				assert.Equal(t, u.Text, text)
				assert.Equal(t, u.String(), text+" (unreadable)")
				for _, other := range []any{u.Text, nil, uint64(7)} {
					assert.False(t, value.Equal(u, other), "an Unreadable must equal no value", u, other)
				}
			}

			r.log, r.answer = nil, nil
			_, err = r.db.Keys(t.Context(), r.pool, tab, rows[0][:1], 7)
			require.NoError(t, err)
			assertIdentical(t, r.log[0].args, []any{"007", 7}, "after")

			calls, err := r.inTx(t, func(tx *sql.Tx) error { return removeRows(t.Context(), r.db, tx, tab, [][]any{rows[0][:1]}, 0) })
			require.NoError(t, err)
			want := any("007")
			if d == sqlfence.Postgres {
				want = `{"007"}`
			}
			assertIdentical(t, calls[0].args, []any{want}, "remove")
		})
	}
}
