package dialect_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The server closes the connection when it receives an oversized packet, and the client may never see the reason:
// https://dev.mysql.com/doc/refman/5.7/en/packet-too-large.html
func TestLargeRowIsWrittenOrRejected(t *testing.T) {
	testcost.Long(t, "the tests that need a server of their own")
	pools := map[string]storetest.Database{
		"default pool":       {},
		"interpolating pool": {Options: "interpolateParams=true"},
		"binary":             {BinarySettings: true},
	}
	for kind, serverKind := range mysqlServers {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, serverKind)
			require.NoError(t, server.Exec(t.Context(), "mysql", "SET GLOBAL max_allowed_packet = 1048576"))
			for name, database := range pools {
				t.Run(name, func(t *testing.T) {
					database.Kind = kind
					database.URL = server.NewDatabase(t)
					testLargeRows(t, openLive(t, database))
				})
			}
		})
	}
}

func testLargeRows(t *testing.T, db *liveDB) {
	db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, s LONGTEXT)")
	upserted := table(t, "t", 1, 1, "id int64", "s text")
	updated := table(t, "t", 1, 1, "id int64", "s text")
	updated.Write = dialect.Update
	updated.KeepsRows = true

	writes := map[string]func(rows [][]any) error{
		"upsert": func(rows [][]any) error { return db.commit(db.apply(upserted, rows)) },
		"update": func(rows [][]any) error { return db.commit(db.apply(updated, rows)) },
		"sql":    func(rows [][]any) error { return db.runStatements(rows, "UPDATE t SET s = :s WHERE id = :n") },
	}
	for name, write := range writes {
		db.exec("REPLACE INTO t VALUES (1, '')")

		t.Run(name+" of a row that exceeds the limit and the socket buffers", func(t *testing.T) {
			err := write([][]any{{int64(1), strings.Repeat("x", 15<<20)}})

			db.withT(t).assertRejected(err, dialect.BadRow, "max_allowed_packet")
		})
		t.Run(name+" of a row that only fits without escaping", func(t *testing.T) {
			err := write([][]any{{int64(1), strings.Repeat("'", 900_000)}})

			require.NoError(t, err)
			db.withT(t).assertQuery("SELECT length(s) FROM t", "900000")
		})
	}
}
