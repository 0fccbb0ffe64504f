package dialect_test

import (
	"context"
	"database/sql"
	"database/sql/driver"
	"errors"
	"fmt"
	"net"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The codes are from PostgreSQL's errcodes.txt and MariaDB's errmsg-utf8.txt, which are installed with the servers.
func TestClassifyByCode(t *testing.T) {
	for d, classes := range map[sqlfence.Dialect]map[dialect.Class]string{
		sqlfence.Postgres: {
			dialect.BadRow:       "22001 22003 22021 22P02 22P05 23502 23505 23514 23P01 21000 44000 P0001 54000",
			dialect.BadReference: "23503 23001",
			dialect.BadSchema:    "42P01 42703 42501 42804 42P10 28P01 28000 3D000 3F000 0A000 54011 55000 2200H",
			dialect.Transient: "08000 08006 08P01 40001 40P01 53100 53300 55P03 57014 57P01 57P02 57P03 " +
				"25006 25P02 25P03 26000 42P05 58030 72000 XX001 XX002 ? 42",
			dialect.Unclear: "XX000 20000 38000 45000 AB123",
		},
		sqlfence.MySQL: {
			dialect.BadRow:       "1048 1062 1264 1265 1292 1366 1406 3819 1643 1644 1118 1153",
			dialect.BadReference: "1216 1217 1451 1452",
			dialect.BadSchema:    "1044 1045 1049 1054 1064 1142 1146 1364 1052 1423 1442 1449 1467 167",
			dialect.Transient: "1020 1040 1053 1158 1159 1205 1206 1213 1290 1317 1836 1927 " +
				"1969 2006 2013 3024 4031 28 999 2000 2999 1036 1874",
			dialect.Unclear: "1105 9999 20001 29999 30001",
		},
		sqlfence.MariaDB: {
			dialect.BadRow:       "1062 4025",
			dialect.BadReference: "1452",
			dialect.BadSchema:    "1146",
			dialect.Transient:    "1205 1213",
		},
		sqlfence.SQLite: {
			dialect.BadRow:    "18 19 20",
			dialect.BadSchema: "3 23 25 26",
			dialect.Unclear:   "1 4",
			dialect.Transient: "5 6 7 8 9 10 11 13 14 15 17 21",
		},
	} {
		r := newFakeDB(t, d)
		for want, codes := range classes {
			for code := range strings.SplitSeq(codes, " ") {
				err := fmt.Errorf("wrapped: %w", errors.New("the server's words"))
				got := r.db.Classify(err, func(asked error) string {
					assert.Equal(t, asked, err, "Classify must pass on the original error")
					return code
				})
				assert.Equal(t, got, want, d, code)
			}
		}
	}
}

func TestClassifyByMessage(t *testing.T) {
	for _, c := range []struct {
		name string
		kind sqlfence.Dialect
		code string
		err  error
		want dialect.Class
	}{
		{
			name: "foreign key", kind: sqlfence.SQLite, code: "19",
			err: errors.New("constraint failed: FOREIGN KEY constraint failed (787)"), want: dialect.BadReference,
		},
		{
			name: "not null", kind: sqlfence.SQLite, code: "19",
			err: errors.New("constraint failed: NOT NULL constraint failed: t.n (1299)"), want: dialect.BadRow,
		},
		{
			name: "missing table", kind: sqlfence.SQLite, code: "1",
			err: errors.New("SQL logic error: no such table: t (1)"), want: dialect.BadSchema,
		},
		{
			name: "malformed JSON", kind: sqlfence.SQLite, code: "1",
			err: errors.New("SQL logic error: malformed JSON (1)"), want: dialect.Unclear,
		},
		{
			name: "foreign key mismatch", kind: sqlfence.SQLite, code: "1",
			err:  errors.New(`SQL logic error: foreign key mismatch - "c" referencing "p" (1)`),
			want: dialect.BadSchema,
		},
		// MySQL 9.3 Error Reference, chapter 4: the SQLSTATE of the errors 1 to 999 is always HY000.
		{
			name: "disk full", kind: sqlfence.MySQL, code: "28",
			err: errors.New("Error 28 (HY000): No space left on device"), want: dialect.Transient,
		},
		{
			name: "low code from a trigger", kind: sqlfence.MySQL, code: "28",
			err: errors.New("Error 28 (23000): from a trigger"), want: dialect.Unclear,
		},
		{
			name: "client code from a proxy", kind: sqlfence.MySQL, code: "2013",
			err: errors.New("Error 2013 (08S01): from a proxy"), want: dialect.Transient,
		},
		{
			name: "signaled deadlock", kind: sqlfence.MySQL, code: "1213",
			err: errors.New("Error 1213 (45000): try again"), want: dialect.Transient,
		},
		{
			name: "signaled read-only", kind: sqlfence.MySQL, code: "1290",
			err: errors.New("Error 1290 (45000): closed for maintenance"), want: dialect.Transient,
		},
		{
			name: "auto-increment overflow", kind: sqlfence.MariaDB, code: "167",
			err: errors.New("Error 167 (22003): Out of range value for column 'id'"), want: dialect.BadSchema,
		},
		{
			name: "oversized parameter", kind: sqlfence.MariaDB, code: "1105",
			err:  errors.New("Error 1105 (HY000): Parameter of prepared statement which is set through mysql_send_long_data() is longer than 'max_allowed_packet' bytes"),
			want: dialect.BadRow,
		},
		{
			name: "unencodable argument", kind: sqlfence.Postgres,
			err:  errors.New("failed to encode args[0]: unable to encode 1 into text format for text (OID 25)"),
			want: dialect.BadRow,
		},
		{
			name: "oversized packet", kind: sqlfence.MySQL,
			err:  errors.New("packet for query is too large. Try adjusting the `Config.MaxAllowedPacket`"),
			want: dialect.BadRow,
		},
		{
			name: "invalid driver value", kind: sqlfence.SQLite,
			err: errors.New("sqlite: invalid driver.Value type struct {}"), want: dialect.BadRow,
		},
		{
			name: "unsupported type", kind: sqlfence.SQLite,
			err:  errors.New("sql: converting argument $2 type: unsupported type struct {}, a struct"),
			want: dialect.BadRow,
		},
		{name: "bad connection", kind: sqlfence.MySQL, err: driver.ErrBadConn, want: dialect.Transient},
		{name: "invalid connection", kind: sqlfence.MySQL, err: errors.New("invalid connection"), want: dialect.Transient},
		{name: "deadline", kind: sqlfence.Postgres, err: context.DeadlineExceeded, want: dialect.Transient},
		{name: "canceled", kind: sqlfence.Postgres, err: context.Canceled, want: dialect.Transient},
		{name: "finished transaction", kind: sqlfence.Postgres, err: sql.ErrTxDone, want: dialect.Transient},
		// A network error can contain the words of a bad argument.
		{
			name: "network error", kind: sqlfence.Postgres,
			err: &net.OpError{Op: "write", Err: errors.New("failed to encode args[0]")}, want: dialect.Transient,
		},
	} {
		t.Run(c.name, func(t *testing.T) {
			err := fmt.Errorf("set rows: %w", c.err)
			got := newFakeDB(t, c.kind).db.Classify(err, func(error) string { return c.code })
			assert.Equal(t, got, c.want)
		})
	}
}

// A value of a Go type that Convert never returns must not block the flush forever.
func TestUnexpectedGoTypeIsBadRow(t *testing.T) {
	r := newFakeDB(t, sqlfence.Postgres)
	tab := table(t, "t", 1, 1, "k int64", "n int64")
	for _, v := range []any{"1", 1, []byte("1"), struct{}{}} {
		t.Run(fmt.Sprintf("%T", v), func(t *testing.T) {
			calls, err := r.inTx(t, func(tx *sql.Tx) error {
				return setRows(t.Context(), r.db, tx, tab, [][]any{{int64(1), v}}, nil, 1)
			})

			assert.Len(t, withoutQueries(calls), 0)
			require.Error(t, err)
			assert.Equal(t, r.db.Classify(err, func(error) string { return "" }), dialect.BadRow)
		})
	}
}
