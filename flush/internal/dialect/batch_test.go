package dialect_test

import (
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// placeholders is how many a server accepts in one statement.
var placeholders = map[sqlfence.Dialect]int{sqlfence.SQLite: 32766, sqlfence.MySQL: 65535, sqlfence.MariaDB: 65535}

// Every row is sent once and in order, for any number of rows. No statement has too many arguments or too
// many bytes.
func TestGroups(t *testing.T) {
	long := strings.Repeat("x", 600_000)
	for d, most := range placeholders {
		for _, n := range []int{1, 2, 24, 25, 26, 49, 50, 112, 113, 224, 225, 300, 500, 1024, 1025, 1999} {
			r := newRig(t, d)
			tab := table(t, "t", 1, 1, "k int64", "a text", "b text", "c text", "d text", "e text", "f text")
			var rows [][]any
			for i := range n {
				rows = append(rows, []any{int64(i), "a", "b", nil, "d", long[:i%7*100_000], "f"})
			}
			said, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
			check(t, err)
			next := int64(0)
			open := 0
			for _, c := range said {
				open += map[string]int{"prepare": 1, "close": -1}[c.how]
				if c.how != "exec" && c.how != "run" {
					continue
				}
				if strings.Count(c.text, "?") != len(c.args) || len(c.args) > most {
					t.Fatalf("%s: %d rows: %d placeholders and %d arguments", d, n, strings.Count(c.text, "?"), len(c.args))
				}
				bytes := 0
				for i := 0; i < len(c.args); i += 8 {
					same(t, "key", c.args[i], next)
					same(t, "version", c.args[i+7], int64(5))
					bytes += len(c.args[i+5].(string))
					next++
				}
				if bytes > 4<<20 {
					t.Errorf("%s: %d bytes in a statement", d, bytes)
				}
			}
			if next != int64(n) || open != 0 {
				t.Errorf("%s: %d rows: %d sent, %d statements left open", d, n, next, open)
			}
		}
	}
}

// A large batch is one prepared statement that runs several times. A small batch is not prepared, and neither
// is PostgreSQL's, which is always one statement.
func TestPrepared(t *testing.T) {
	full := map[sqlfence.Dialect]int{sqlfence.SQLite: 25, sqlfence.MariaDB: 1024, sqlfence.Postgres: 100}
	for d, want := range map[sqlfence.Dialect]string{
		sqlfence.SQLite:   "prepare run run run run run run run run run run exec close",
		sqlfence.MariaDB:  "prepare run run exec close",
		sqlfence.Postgres: "exec",
	} {
		r := newRig(t, d)
		tab := table(t, "t", 1, 1, "k int64", "a text", "b text", "c text", "d text", "e text", "f text")
		var rows [][]any
		many := map[sqlfence.Dialect]int{sqlfence.SQLite: 259, sqlfence.MariaDB: 2590, sqlfence.Postgres: 2590}[d]
		for i := range many {
			rows = append(rows, []any{int64(i), "a", "b", "c", "d", "e", "f"})
		}
		upsert := func(n int) string {
			said, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows[:n], nil, 5) })
			check(t, err)
			return hows(withoutQueries(said))
		}
		same(t, d.String(), upsert(many), want)
		same(t, d.String()+" of one group", upsert(full[d]), "exec")
		same(t, d.String()+" small", upsert(20), "exec")
	}
}

// withoutQueries leaves out the lookups that come before a write.
func withoutQueries(said []call) []call {
	return slices.DeleteFunc(said, func(c call) bool { return c.how == "query" })
}

func hows(said []call) string {
	var out []string
	for _, c := range said {
		out = append(out, c.how)
	}
	return strings.Join(out, " ")
}

// One large value is sent alone, and in a prepared statement. In the text of a statement, the driver could
// make it larger than the limit of the server.
func TestLargeValue(t *testing.T) {
	for d := range placeholders {
		r := newRig(t, d)
		tab := table(t, "t", 1, 1, "k int64", "a text")
		large := strings.Repeat("'", 12<<20)
		rows := [][]any{{int64(1), "x"}, {int64(2), large}, {int64(3), "y"}}
		said, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
		check(t, err)
		said = withoutQueries(said)
		same(t, d.String(), hows(said), "exec prepare run close exec")
		if len(said[2].args) != 3 || said[2].args[1] != large {
			t.Errorf("%s: the large row is not sent alone", d)
		}
	}
}

// PostgreSQL's arrays are cut only by their bytes.
func TestArraysAreCut(t *testing.T) {
	r := newRig(t, sqlfence.Postgres)
	tab := table(t, "t", 1, 1, "k int64", "a text")
	var rows [][]any
	large := strings.Repeat("x", 1<<20)
	for i := range 20 {
		rows = append(rows, []any{int64(i), large})
	}
	said, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
	check(t, err)
	said = withoutQueries(said)
	sent := 0
	for _, c := range said {
		assert.LessOrEqual(t, len(c.args[1].(string)), 9<<20)
		sent += strings.Count(c.args[0].(string), ",") + 1
	}
	assert.Equal(t, sent, 20)
	assert.Len(t, said, 3)
}

func TestParentsAreCut(t *testing.T) {
	for d := range placeholders {
		r := newRig(t, d)
		tab := table(t, "t", 3, 2, "k int64", "m text", "a text")
		var parents [][]any
		for i := range 450 {
			parents = append(parents, []any{int64(i), "m"})
		}
		said, err := r.inTx(t, func(tx *sql.Tx) error { return removeRows(t.Context(), r.db, tx, tab, parents, 7) })
		check(t, err)
		same(t, d.String(), hows(withoutQueries(slices.Clone(said))), "prepare run run run run exec close")
		for _, c := range said {
			if len(c.args) > 0 && c.args[len(c.args)-1] != any(int64(7)) {
				t.Errorf("%s: the version is not last: %v", d, c.args)
			}
		}
		said, err = r.inTx(t, func(tx *sql.Tx) error { _, err := r.db.Read(t.Context(), tx, tab, parents, 1<<20); return err })
		check(t, err)
		same(t, d.String(), hows(said), "query query query query query")
	}
}

// After an error no further statement runs. The error names the table, and wraps the driver's error.
func TestFailure(t *testing.T) {
	for _, d := range all {
		r := newRig(t, d)
		r.fail = errors.New("no")
		tab := table(t, "tab", 1, 1, "k int64", "a text")
		var rows [][]any
		for i := range 1000 {
			rows = append(rows, []any{int64(i), "a"})
		}
		said, err := r.inTx(t, func(tx *sql.Tx) error { return setRows(t.Context(), r.db, tx, tab, rows, nil, 5) })
		failed(t, d, err, r.fail)
		if runs := strings.Count(hows(said), "run") + strings.Count(hows(said), "exec"); runs > 1 {
			t.Errorf("%s: %s after the first error", d, hows(said))
		}
		_, err = r.inTx(t, func(tx *sql.Tx) error { return removeRows(t.Context(), r.db, tx, tab, [][]any{{int64(1)}}, 5) })
		failed(t, d, err, r.fail)
		_, err = r.db.Read(t.Context(), r.q, tab, [][]any{{int64(1)}}, 1<<20)
		failed(t, d, err, r.fail)
		_, err = r.db.Keys(t.Context(), r.q, tab, nil, 1)
		failed(t, d, err, r.fail)
		failed(t, d, r.db.Probe(t.Context(), r.q, tab), r.fail)
	}
}

func failed(t *testing.T, d sqlfence.Dialect, err, want error) {
	t.Helper()
	if !errors.Is(err, want) || !strings.Contains(fmt.Sprint(err), `"tab"`) {
		t.Errorf("%s: %v", d, err)
	}
}
