package dialect_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"io"
	"math"
	"net"
	"net/url"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/value"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A countedDB is a database behind a proxy, which counts a round trip whenever a client writes after a response.
type countedDB struct {
	*liveDB
	trips atomic.Int64
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func openCounted(t *testing.T, database storetest.Database) *countedDB {
	db := &countedDB{}
	u, err := url.Parse(database.URL)
	require.NoError(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var relays sync.WaitGroup
	t.Cleanup(func() {
		_ = listener.Close()
		relays.Wait()
	})

	address := u.Host
	relays.Go(func() {
		for client, err := listener.Accept(); err == nil; client, err = listener.Accept() {
			server, err := net.Dial("tcp", address)
			if err != nil {
				_ = client.Close()
				continue
			}
			var awaitsResponse atomic.Bool
			relay := func(to, from net.Conn, isRequest bool) {
				_, _ = io.Copy(writerFunc(func(b []byte) (int, error) {
					if !awaitsResponse.Swap(isRequest) && isRequest {
						db.trips.Add(1)
					}
					return to.Write(b)
				}), from)
				_ = to.Close()
			}
			relays.Go(func() { relay(server, client, true) })
			relays.Go(func() { relay(client, server, false) })
		}
	})

	u.Host = listener.Addr().String()
	database.URL = u.String()
	db.liveDB = openLive(t, database)
	db.pool.SetMaxOpenConns(1)
	return db
}

// roundTrips holds the expected count for each server.
type roundTrips struct{ postgres, mariaDB, mySQL int64 }

// assertRoundTrips runs f in three transactions and commits the last. It checks the lowest count, because the driver
// prepares statements only once, and the catalog is reread periodically.
func (db *countedDB) assertRoundTrips(what string, want roundTrips, f func(tx *sql.Tx) error) {
	db.t.Helper()
	fewest := int64(math.MaxInt64)
	undo := errors.New("undo")
	for _, end := range []error{undo, undo, nil} {
		err := db.commit(func(tx *sql.Tx) error {
			before := db.trips.Load()
			db.requireNoError(f(tx))
			_, err := tx.ExecContext(db.t.Context(), "SELECT 1") // absorbs a preceding request that has no response
			db.requireNoError(err)
			fewest = min(fewest, db.trips.Load()-before-1)
			return end
		})
		require.ErrorIs(db.t, err, end)
	}

	byKind := map[sqlfence.Dialect]int64{
		sqlfence.Postgres: want.postgres, sqlfence.MariaDB: want.mariaDB, sqlfence.MySQL: want.mySQL,
	}
	assert.Equal(db.t, fewest, byKind[db.database.Kind], what)
}

// The counts for MariaDB and MySQL depend on interpolateParams, which the binary sets.
var tripServers = []string{"PostgreSQL", "MariaDB with the binary's settings", "MySQL with the binary's settings"}

const backlog = 5000

// backlogOf returns a backlog of rows that aren't sorted by key.
func backlogOf(row func(n int64) []any) (rows [][]any) {
	for n := range int64(backlog) {
		rows = append(rows, row(n*7%backlog))
	}
	return rows
}

func counters(t *testing.T, name, key string) *dialect.Table {
	table := table(t, name, 1, 1, key, "total int64")
	table.Write = dialect.Update
	table.KeepsRows, table.IsTaken = true, true
	table.Columns[0].Merge = value.Add
	return table
}

func (db *liveDB) apply(table *dialect.Table, rows [][]any) func(tx *sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := db.Apply(db.t.Context(), tx, table, dialect.WriteSet{Rows: rows}, 1, dialect.Locking{IsAlone: true})
		return err
	}
}

// Without interpolateParams, the driver prepares each statement that has arguments:
// https://github.com/go-sql-driver/mysql#interpolateparams
func TestCountersNeedNoPreparedStatement(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		db := openCounted(t, database)
		db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, total BIGINT)", "INSERT INTO t VALUES (-1, 10), (2, 20)")
		deltas := [][]any{{int64(-1), int64(-15)}, {int64(2), int64(4)}}

		db.assertRoundTrips("update", roundTrips{mariaDB: 1, mySQL: 3}, db.apply(counters(t, "t", "id int64"), deltas))

		db.assertQuery("SELECT group_concat(total ORDER BY id) FROM t", "-5,24")
	})
}

// fillBacklog creates the table t, with a row for each key of backlogOf.
func (db *liveDB) fillBacklog() {
	db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, name VARCHAR(40) UNIQUE, total BIGINT)")
	var rows []string
	for n := range backlog {
		rows = append(rows, fmt.Sprintf("(%d, 'name %[1]d', 0)", n))
		if len(rows) == 500 {
			db.exec("INSERT INTO t VALUES " + strings.Join(rows, ", "))
			rows = nil
		}
	}
}

func movesOf(from, to string) (moves []dialect.Move) {
	for n := range backlog {
		m := dialect.Move{Slot: 3 * n, To: fmt.Sprint(to, n)}
		if from != "" {
			m.From = fmt.Sprint(from, n)
		}
		moves = append(moves, m)
	}
	return moves
}

func TestBacklogTakesFewRoundTrips(t *testing.T) {
	testcost.Long(t, "the tests that write a large backlog")
	storetest.ForDatabases(t, tripServers, func(t *testing.T, database storetest.Database) {
		db := openCounted(t, database)
		db.fillBacklog()

		byID := backlogOf(func(n int64) []any { return []any{n, n + 1} })
		db.assertRoundTrips("counters", roundTrips{postgres: 1, mariaDB: 1, mySQL: 3},
			db.apply(counters(t, "t", "id int64"), byID))
		db.assertQuery("SELECT count(*) FROM t WHERE total = id + 1", "5000")

		byName := backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), n + 1} })
		db.assertRoundTrips("counters by name", roundTrips{postgres: 1, mariaDB: 5, mySQL: 11}, // a column that ignores case gets 1,000 rows at a time
			db.apply(counters(t, "t", "name text"), byName))
		db.assertQuery("SELECT count(*) FROM t WHERE total = 2 * (id + 1)", "5000")

		db.exec("CREATE TABLE m (id BIGINT PRIMARY KEY, a TEXT, b TEXT, c TEXT, d TEXT, e TEXT, f TEXT, lockkeeper_version BIGINT)")
		wide := backlogOf(func(n int64) []any { return []any{n, fmt.Sprint(n), "b", "c", "d", "e", "f"} })
		columns := []string{"id int64", "a text", "b text", "c text", "d text", "e text", "f text"}
		mirror := table(t, "m", 1, 1, columns...)
		db.assertRoundTrips("mirror", roundTrips{postgres: 2, mariaDB: 3, mySQL: 6}, db.apply(mirror, wide))
		db.assertRoundTrips("unchanged mirror", roundTrips{postgres: 1, mariaDB: 2, mySQL: 2}, db.apply(mirror, wide))

		db.exec("CREATE TABLE q (id BIGINT, a TEXT, b TEXT, c TEXT, d TEXT, e TEXT, f TEXT)")
		queue := table(t, "q", 0, 0, columns...)
		queue.Write = dialect.Insert
		queue.KeepsRows, queue.IsTaken = true, true
		db.assertRoundTrips("queue", roundTrips{postgres: 1, mariaDB: 1, mySQL: 2}, db.apply(queue, wide))
		db.assertQuery("SELECT count(*) FROM q JOIN m USING (id) WHERE q.a = m.a", "5000")

		db.exec(db.CreateTaken()...)
		for _, moves := range [][]dialect.Move{movesOf("", "a"), movesOf("a", `"\`), movesOf(`"\`, "c")} {
			move := func(tx *sql.Tx) error { return db.MovePositions(t.Context(), tx, "j", moves) }
			db.assertRoundTrips("positions", roundTrips{postgres: 1, mariaDB: 2, mySQL: 2}, move)
		}
		db.assertQuery("SELECT count(*) FROM lockkeeper_taken WHERE position = concat('c', floor(slot / 3))", "5000")
	})
}

// The server would take twice as long to prepare one statement for all rows. These drivers prepare one for 2,400 rows,
// and one for the rest.
func TestPreparedInsertsAreShorter(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		db := openCounted(t, database)
		db.exec("CREATE TABLE q (id BIGINT, a TEXT)")
		queue := table(t, "q", 0, 0, "id int64", "a text")
		queue.Write = dialect.Insert
		queue.KeepsRows, queue.IsTaken = true, true

		rows := backlogOf(func(n int64) []any { return []any{n, "a"} })
		db.assertRoundTrips("queue", roundTrips{mariaDB: 5, mySQL: 6}, db.apply(queue, rows))
	})
}

func (db *liveDB) runForBacklog(ctx context.Context, text string) func(tx *sql.Tx) error {
	s, err := db.ParseStatements([]string{text}, []dialect.Column{column(db.t, "id", "int64"), column(db.t, "s", "text")})
	db.requireNoError(err)
	rows := backlogOf(func(n int64) []any { return []any{n, strings.Repeat("'", 40)} })[:backlog-100]
	return func(tx *sql.Tx) error { return s.Run(ctx, tx, rows, dialect.Locking{}) }
}

func TestBacklogOfStatementsTakesFewRoundTrips(t *testing.T) {
	testcost.Long(t, "the tests that write a large backlog")
	storetest.ForDatabases(t, tripServers, func(t *testing.T, database storetest.Database) {
		db := openCounted(t, database)
		db.exec("CREATE TABLE q (id BIGINT, s TEXT)")

		insert := db.runForBacklog(t.Context(), "INSERT INTO q VALUES (:id, :s)")
		db.assertRoundTrips("insert", roundTrips{postgres: 5, mariaDB: 7, mySQL: 7}, insert)
		db.assertQuery("SELECT count(DISTINCT id) FROM q HAVING count(*) = 4900", "4900")

		if database.Kind != sqlfence.MySQL { // it gets a request for each row
			db.fillBacklog()
			update := db.runForBacklog(t.Context(), "UPDATE t SET total = total + 1 WHERE id = :id")
			// On PostgreSQL, one of them checks for row-level security, which would hide rows without an error.
			db.assertRoundTrips("update", roundTrips{postgres: 3, mariaDB: 7}, update)
			db.assertQuery("SELECT count(*) FROM t WHERE total = 1", "4900")
		}
	})
}

// A missing row causes a retry only if the previous batch had none.
func TestLoneWriteIsRepeatedForMissingRow(t *testing.T) {
	forEachLiveDB(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, total BIGINT)", "INSERT INTO t VALUES (1, 0)")
		table := counters(t, "t", "id int64")
		found := [][]any{{int64(1), int64(1)}}
		mixed := [][]any{{int64(1), int64(10)}, {int64(2), int64(10)}}

		for range 3 { // the plan may be renewed in between
			db.exec("UPDATE t SET total = 0")
			db.requireNoError(db.commit(db.apply(table, found)))
			if err := db.commit(db.apply(table, mixed)); errors.Is(err, dialect.ErrRepeat) {
				break
			}
		}
		db.assertQuery("SELECT total FROM t", "1")

		db.requireNoError(db.commit(db.apply(table, mixed)))
		db.requireNoError(db.commit(db.apply(table, mixed)))
		db.assertQuery("SELECT total FROM t", "21")
	})
}

// The server drops the connection on an oversized packet, and a driver opened by the caller doesn't know the limit.
func TestLongStatementsFitSmallPackets(t *testing.T) {
	testcost.Long(t, "the tests that need a server of their own")
	for kind, server := range mysqlServers {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, server, sqltest.Args("--max-allowed-packet=64K"))
			for _, options := range []string{"", "?interpolateParams=true"} {
				db := openLive(t, storetest.Database{Kind: kind, URL: server.NewDatabase(t)})
				u, _ := url.Parse(db.database.URL)
				pool, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s%s", u.User, u.Host, u.Path, options))
				db.requireNoError(err)
				defer func() { _ = pool.Close() }()
				db.pool = pool
				db.fillBacklog()
				db.exec(db.CreateTaken()...)
				db.exec("CREATE TABLE m (id BIGINT PRIMARY KEY, s TEXT)", "CREATE TABLE q (id BIGINT, s TEXT)")

				byID := backlogOf(func(n int64) []any { return []any{n, int64(math.MaxInt64 / 2)} })
				byName := backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), int64(1)} })
				quotes := backlogOf(func(n int64) []any { return []any{n, strings.Repeat("'", 200)} })
				for _, write := range []func(tx *sql.Tx) error{
					db.apply(counters(t, "t", "id int64"), byID),
					db.apply(counters(t, "t", "name text"), byName),
					db.apply(table(t, "m", 1, 1, "id int64", "s text"), quotes),
					db.runForBacklog(t.Context(), "INSERT INTO q VALUES (:id, :s)"),
				} {
					db.requireNoError(db.commit(write))
				}
				db.requireNoError(db.move("j", movesOf("", strings.Repeat("a", 70))...))
				db.requireNoError(db.move("j", movesOf(strings.Repeat("a", 70), strings.Repeat("b", 70))...))
			}
		})
	}
}

// With many keys, the optimizer prefers a full table scan, which would wait for rows that others have locked.
func TestLongStatementsLockOnlyTheirRows(t *testing.T) {
	servers := []string{"MariaDB", "MySQL"}
	storetest.ForDatabases(t, servers, func(t *testing.T, database storetest.Database) {
		db := openLive(t, database)
		db.fillBacklog()
		db.exec("INSERT INTO t VALUES (-1, 'a', 0), (-2, 'b', 0)", "ANALYZE TABLE t")
		application, err := db.pool.BeginTx(t.Context(), nil)
		db.requireNoError(err)
		defer func() { _ = application.Rollback() }()
		_, err = application.ExecContext(t.Context(), "UPDATE t SET total = 1 WHERE id = -2")
		db.requireNoError(err)

		byID := backlogOf(func(n int64) []any { return []any{n, int64(1)} })
		db.requireNoError(db.commit(db.apply(counters(t, "t", "id int64"), byID)))
		byName := backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), int64(1)} })
		db.requireNoError(db.commit(db.apply(counters(t, "t", "name text"), byName)))
	})
}

// MariaDB does not notice that the client has gone. A sequence shows how many statements have run after the rollback.
func TestBlockStopsWhenCallerTimesOut(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "MariaDB"))
	db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT)", "INSERT INTO t VALUES (1, 0)", "CREATE SEQUENCE ran")
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()

	err := db.commit(db.runForBacklog(ctx, "UPDATE t SET n = NEXTVAL(ran) + SLEEP(0.01) WHERE id = 1"))
	require.Error(t, err, "the statements must time out")

	db.exec("UPDATE t SET n = 0") // it waits for the end of the block
	db.assertQuery("SELECT NEXTVAL(ran) <= 40", "1")
}

// MariaDB can't search the hash index of a long unique column, and refuses a hint for an ignored index. See
// https://mariadb.com/kb/en/ignored-indexes/.
func TestLongStatementsForceOnlyUsableIndexes(t *testing.T) {
	for name, columns := range map[string]string{
		"hash":    "name VARCHAR(1000) CHARACTER SET utf8mb4, UNIQUE KEY a (name), KEY b (name(100))",
		"ignored": "name VARCHAR(40), UNIQUE KEY a (name) IGNORED, UNIQUE KEY `b``c` (name)",
	} {
		t.Run(name, func(t *testing.T) {
			db := openLive(t, storetest.NewDatabase(t, "MariaDB"))
			db.pool.SetMaxOpenConns(1)
			db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, total BIGINT, "+columns+")",
				"INSERT INTO t SELECT seq, 0, concat('name ', seq) FROM seq_0_to_19999", "ANALYZE TABLE t")

			before := db.countRowsRead()
			rows := backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), int64(1)} })
			db.requireNoError(db.commit(db.apply(counters(t, "t", "name text"), rows[:500])))

			assert.Less(t, db.countRowsRead()-before, 20000, "the server must not scan the whole table")
			db.assertQuery("SELECT sum(total) FROM t", "500")
		})
	}
}

// MariaDB scans the whole table for a list with unsigned keys on both sides of 2^63, whatever the hint says.
func TestUnsignedKeysUseTheirIndex(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "MariaDB"))
	db.pool.SetMaxOpenConns(1)
	const step = math.MaxUint64 / 20000
	db.exec("CREATE TABLE t (id BIGINT UNSIGNED PRIMARY KEY, total BIGINT)",
		fmt.Sprintf("INSERT INTO t SELECT seq * %d, 0 FROM seq_0_to_19999", uint64(step)), "ANALYZE TABLE t")
	var rows [][]any
	for n := range uint64(200) {
		rows = append(rows, []any{n * 100 * step, int64(1)})
	}

	before := db.countRowsRead()
	db.requireNoError(db.commit(db.apply(counters(t, "t", "id uint64"), rows)))

	assert.Less(t, db.countRowsRead()-before, 20000, "the server must not scan the whole table")
	db.assertQuery("SELECT sum(total) FROM t", "200")
}

// countRowsRead returns how many rows MariaDB has read sequentially, on the pool's only connection.
func (db *liveDB) countRowsRead() (rows int) {
	db.requireNoError(db.pool.QueryRowContext(db.t.Context(), `SELECT sum(VARIABLE_VALUE) FROM information_schema.SESSION_STATUS
WHERE VARIABLE_NAME IN ('HANDLER_READ_NEXT', 'HANDLER_READ_RND_NEXT')`).Scan(&rows))
	return rows
}
