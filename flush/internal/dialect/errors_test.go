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
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// The codes are from PostgreSQL's errcodes.txt and MariaDB's errmsg-utf8.txt, which are installed with the servers.
func TestClassify(t *testing.T) {
	for d, classes := range map[sqlfence.Dialect]map[dialect.Class]string{
		sqlfence.Postgres: {
			dialect.BadRow:       "22001 22003 22021 22P02 22P05 23502 23505 23514 23P01 21000 44000 P0001 54000",
			dialect.BadReference: "23503 23001",
			dialect.BadSchema:    "42P01 42703 42501 42804 42P10 28P01 28000 3D000 3F000 0A000 54011 55000 2200H",
			dialect.Transient:    "08000 08006 08P01 40001 40P01 53100 53300 55P03 57014 57P01 57P02 57P03 25006 25P02 25P03 26000 42P05 58030 72000 XX001 XX002 ? 42",
			dialect.Unclear:      "XX000 20000 38000 45000 AB123",
		},
		sqlfence.MySQL: {
			dialect.BadRow:       "1048 1062 1264 1265 1292 1366 1406 3819 1643 1644 1118 1153",
			dialect.BadReference: "1216 1217 1451 1452",
			dialect.BadSchema:    "1044 1045 1049 1054 1064 1142 1146 1364 1052 1423 1442 1449 1467 167",
			dialect.Transient:    "1020 1040 1053 1158 1159 1205 1206 1213 1290 1317 1836 1927 1969 2006 2013 3024 4031 28 999 2000 2999 1036 1874",
			dialect.Unclear:      "1105 9999 20001 29999 30001",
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
		r := newRig(t, d)
		for want, codes := range classes {
			for code := range strings.SplitSeq(codes, " ") {
				err := fmt.Errorf("wrapped: %w", errors.New("the server's words"))
				got := r.db.Classify(err, func(asked error) string {
					assert.Equal(t, asked, err, "the code of another error is asked for")
					return code
				})
				assert.Equal(t, got, want, d, code)
			}
		}
	}
}

func TestClassifyByWords(t *testing.T) {
	for _, c := range []struct {
		d    sqlfence.Dialect
		code string
		err  error
		want dialect.Class
	}{
		{sqlfence.SQLite, "19", errors.New("constraint failed: FOREIGN KEY constraint failed (787)"), dialect.BadReference},
		{sqlfence.SQLite, "19", errors.New("constraint failed: NOT NULL constraint failed: t.n (1299)"), dialect.BadRow},
		{sqlfence.SQLite, "1", errors.New("SQL logic error: no such table: t (1)"), dialect.BadSchema},
		{sqlfence.SQLite, "1", errors.New("SQL logic error: malformed JSON (1)"), dialect.Unclear},
		{sqlfence.SQLite, "1", errors.New(`SQL logic error: foreign key mismatch - "c" referencing "p" (1)`), dialect.BadSchema},
		// MySQL 9.3 Error Reference, chapter 4: the SQLSTATE of the errors 1 to 999 is always HY000.
		{sqlfence.MySQL, "28", errors.New("Error 28 (HY000): No space left on device"), dialect.Transient},
		{sqlfence.MySQL, "28", errors.New("Error 28 (23000): from a trigger"), dialect.Unclear},
		{sqlfence.MySQL, "2013", errors.New("Error 2013 (08S01): from a proxy"), dialect.Transient},
		{sqlfence.MySQL, "1213", errors.New("Error 1213 (45000): try again"), dialect.Transient},
		{sqlfence.MySQL, "1290", errors.New("Error 1290 (45000): closed for maintenance"), dialect.Transient},
		{sqlfence.MariaDB, "167", errors.New("Error 167 (22003): Out of range value for column 'id'"), dialect.BadSchema},
		{sqlfence.MariaDB, "1105", errors.New("Error 1105 (HY000): Parameter of prepared statement which is set through mysql_send_long_data() is longer than 'max_allowed_packet' bytes"), dialect.BadRow},
		{sqlfence.Postgres, "", errors.New("failed to encode args[0]: unable to encode 1 into text format for text (OID 25)"), dialect.BadRow},
		{sqlfence.MySQL, "", errors.New("packet for query is too large. Try adjusting the `Config.MaxAllowedPacket`"), dialect.BadRow},
		{sqlfence.SQLite, "", errors.New("sqlite: invalid driver.Value type struct {}"), dialect.BadRow},
		{sqlfence.SQLite, "", errors.New("sql: converting argument $2 type: unsupported type struct {}, a struct"), dialect.BadRow},
		{sqlfence.MySQL, "", driver.ErrBadConn, dialect.Transient},
		{sqlfence.MySQL, "", errors.New("invalid connection"), dialect.Transient},
		{sqlfence.Postgres, "", context.DeadlineExceeded, dialect.Transient},
		{sqlfence.Postgres, "", context.Canceled, dialect.Transient},
		{sqlfence.Postgres, "", sql.ErrTxDone, dialect.Transient},
		// A network error can contain the words of a bad argument.
		{sqlfence.Postgres, "", &net.OpError{Op: "write", Err: errors.New("failed to encode args[0]")}, dialect.Transient},
	} {
		got := newRig(t, c.d).db.Classify(fmt.Errorf("set rows: %w", c.err), func(error) string { return c.code })
		assert.Equal(t, got, c.want, c.d, c.err)
	}
}

// A value of a Go type that Convert never returns does not stop the flush for ever.
func TestWrongValue(t *testing.T) {
	r := newRig(t, sqlfence.Postgres)
	tab := table(t, "t", 1, 1, "k int64", "n int64")
	for _, v := range []any{"1", 1, []byte("1"), struct{}{}} {
		said, err := r.inTx(t, func(tx *sql.Tx) error {
			return setRows(t.Context(), r.db, tx, tab, [][]any{{int64(1), v}}, nil, 1)
		})
		if len(withoutQueries(said)) > 0 || err == nil || r.db.Classify(err, func(error) string { return "" }) != dialect.BadRow {
			t.Errorf("%T: %v, %v", v, err, said)
		}
	}
}
