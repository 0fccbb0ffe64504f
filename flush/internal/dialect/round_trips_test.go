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

// A countedDB is a database behind a proxy, which counts a round trip whenever a client writes after an answer.
type countedDB struct {
	*liveDB
	trips atomic.Int64
}

type writerFunc func([]byte) (int, error)

func (f writerFunc) Write(b []byte) (int, error) { return f(b) }

func openCounted(t *testing.T, database storetest.Database) *countedDB {
	db := &countedDB{}
	u, err := url.Parse(database.URL)
	check(t, err)
	listener, err := net.Listen("tcp", "127.0.0.1:0")
	check(t, err)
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
			var isAsking atomic.Bool
			relay := func(to, from net.Conn, isRequest bool) {
				_, _ = io.Copy(writerFunc(func(b []byte) (int, error) {
					if !isAsking.Swap(isRequest) && isRequest {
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

// expectTrips runs f in three transactions, and commits the last one. It takes the fewest round trips, because the
// driver prepares statements once, and the catalog is read by the clock. want is for PostgreSQL, MariaDB and MySQL.
func (db *countedDB) expectTrips(what string, want [3]int64, f func(tx *sql.Tx) error) {
	db.t.Helper()
	fewest, undo := int64(math.MaxInt64), errors.New("undo")
	for _, end := range []error{undo, undo, nil} {
		err := db.commit(func(tx *sql.Tx) error {
			before := db.trips.Load()
			db.must(f(tx))
			_, err := tx.ExecContext(db.t.Context(), "SELECT 1") // a request without an answer goes with this one
			db.must(err)
			fewest = min(fewest, db.trips.Load()-before-1)
			return end
		})
		require.ErrorIs(db.t, err, end)
	}
	n := want[map[sqlfence.Dialect]int{sqlfence.MariaDB: 1, sqlfence.MySQL: 2}[db.place.Kind]]
	assert.Equal(db.t, fewest, n, what)
}

var tripServers = []string{"PostgreSQL", "MariaDB", "MySQL"}

const backlog = 5000

// backlogOf returns rows in another order than that of their keys.
func backlogOf(row func(n int64) []any) (rows [][]any) {
	for n := range int64(backlog) {
		rows = append(rows, row(n*7%backlog))
	}
	return rows
}

func counters(t *testing.T, name, key string) *dialect.Table {
	table := table(t, name, 1, 1, key, "total int64")
	table.Write, table.KeepsRows, table.IsTaken, table.Columns[0].Merge = dialect.Update, true, true, value.Add
	return table
}

func (db *liveDB) apply(table *dialect.Table, rows [][]any) func(tx *sql.Tx) error {
	return func(tx *sql.Tx) error {
		_, err := db.Apply(db.t.Context(), tx, table, dialect.WriteSet{Rows: rows}, 1, dialect.Locking{IsAlone: true})
		return err
	}
}

// fillBacklog makes the table t, with a row for each key of backlogOf.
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
		db.expectTrips("counters", [3]int64{1, 1, 3}, db.apply(counters(t, "t", "id int64"), backlogOf(func(n int64) []any { return []any{n, n + 1} })))
		db.expect("SELECT count(*) FROM t WHERE total = id + 1", "5000")
		db.expectTrips("counters by name", [3]int64{1, 5, 11}, // a column that ignores case gets 1,000 rows at a time
			db.apply(counters(t, "t", "name text"), backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), n + 1} })))
		db.expect("SELECT count(*) FROM t WHERE total = 2 * (id + 1)", "5000")

		db.exec("CREATE TABLE m (id BIGINT PRIMARY KEY, a TEXT, b TEXT, c TEXT, d TEXT, e TEXT, f TEXT, lockkeeper_version BIGINT)")
		wide := backlogOf(func(n int64) []any { return []any{n, fmt.Sprint(n), "b", "c", "d", "e", "f"} })
		columns := []string{"id int64", "a text", "b text", "c text", "d text", "e text", "f text"}
		mirror := table(t, "m", 1, 1, columns...)
		db.expectTrips("mirror", [3]int64{2, 3, 6}, db.apply(mirror, wide))
		db.expectTrips("unchanged mirror", [3]int64{1, 2, 2}, db.apply(mirror, wide))

		db.exec("CREATE TABLE q (id BIGINT, a TEXT, b TEXT, c TEXT, d TEXT, e TEXT, f TEXT)")
		queue := table(t, "q", 0, 0, columns...)
		queue.Write, queue.KeepsRows, queue.IsTaken = dialect.Insert, true, true
		db.expectTrips("queue", [3]int64{1, 1, 2}, db.apply(queue, wide))
		db.expect("SELECT count(*) FROM q JOIN m USING (id) WHERE q.a = m.a", "5000")

		db.exec(db.CreateTaken()...)
		for _, moves := range [][]dialect.Move{movesOf("", "a"), movesOf("a", `"\`), movesOf(`"\`, "c")} {
			db.expectTrips("positions", [3]int64{1, 2, 2}, func(tx *sql.Tx) error { return db.MovePositions(t.Context(), tx, "j", moves) })
		}
		db.expect("SELECT count(*) FROM lockkeeper_taken WHERE position = concat('c', floor(slot / 3))", "5000")
	})
}

// The server would take twice as long to prepare one statement for all rows. These drivers prepare one for 2,400 rows,
// and one for the rest.
func TestPreparedInsertsAreShorter(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, database storetest.Database) {
		database.Plain = true
		db := openCounted(t, database)
		db.exec("CREATE TABLE q (id BIGINT, a TEXT)")
		queue := table(t, "q", 0, 0, "id int64", "a text")
		queue.Write, queue.KeepsRows, queue.IsTaken = dialect.Insert, true, true
		db.expectTrips("queue", [3]int64{0, 5, 6}, db.apply(queue, backlogOf(func(n int64) []any { return []any{n, "a"} })))
	})
}

func (db *liveDB) runForBacklog(ctx context.Context, text string) func(tx *sql.Tx) error {
	s, err := db.ParseStatements([]string{text}, []dialect.Column{column(db.t, "id", "int64"), column(db.t, "s", "text")})
	db.must(err)
	rows := backlogOf(func(n int64) []any { return []any{n, strings.Repeat("'", 40)} })[:backlog-100]
	return func(tx *sql.Tx) error { return s.Run(ctx, tx, rows, dialect.Locking{}) }
}

func TestBacklogOfStatementsTakesFewRoundTrips(t *testing.T) {
	testcost.Long(t, "the tests that write a large backlog")
	storetest.ForDatabases(t, tripServers, func(t *testing.T, database storetest.Database) {
		db := openCounted(t, database)
		db.exec("CREATE TABLE q (id BIGINT, s TEXT)")
		db.expectTrips("insert", [3]int64{5, 7, 7}, db.runForBacklog(t.Context(), "INSERT INTO q VALUES (:id, :s)"))
		db.expect("SELECT count(DISTINCT id) FROM q HAVING count(*) = 4900", "4900")
		if database.Kind != sqlfence.MySQL { // it gets a request for each row
			db.fillBacklog()
			db.expectTrips("update", [3]int64{2, 7}, db.runForBacklog(t.Context(), "UPDATE t SET total = total + 1 WHERE id = :id"))
			db.expect("SELECT count(*) FROM t WHERE total = 1", "4900")
		}
	})
}

// A missing row costs a repetition only after a batch that had none.
func TestLoneWriteIsRepeatedForMissingRow(t *testing.T) {
	onLive(t, func(t *testing.T, db *liveDB) {
		db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, total BIGINT)", "INSERT INTO t VALUES (1, 0)")
		table := counters(t, "t", "id int64")
		found, mixed := [][]any{{int64(1), int64(1)}}, [][]any{{int64(1), int64(10)}, {int64(2), int64(10)}}
		for range 3 { // the plan may be renewed in between
			db.exec("UPDATE t SET total = 0")
			db.must(db.commit(db.apply(table, found)))
			if err := db.commit(db.apply(table, mixed)); errors.Is(err, dialect.ErrRepeat) {
				break
			}
		}
		db.expect("SELECT total FROM t", "1")
		db.must(db.commit(db.apply(table, mixed)))
		db.must(db.commit(db.apply(table, mixed)))
		db.expect("SELECT total FROM t", "21")
	})
}

// The server breaks the connection for a larger packet, and the driver of a library's user does not know the limit.
func TestLongStatementsFitSmallPackets(t *testing.T) {
	testcost.Long(t, "the tests that need a server of their own")
	for kind, server := range map[sqlfence.Dialect]sqltest.Kind{sqlfence.MariaDB: sqltest.MariaDB, sqlfence.MySQL: sqltest.MySQL} {
		t.Run(kind.String(), func(t *testing.T) {
			server := sqltest.Start(t, server, sqltest.Args("--max-allowed-packet=64K"))
			for _, options := range []string{"", "?interpolateParams=true"} {
				db := openLive(t, storetest.Database{Kind: kind, URL: server.NewDatabase(t)})
				u, _ := url.Parse(db.place.URL)
				pool, err := sql.Open("mysql", fmt.Sprintf("%s@tcp(%s)%s%s", u.User, u.Host, u.Path, options))
				db.must(err)
				defer func() { _ = pool.Close() }()
				db.pool = pool
				db.fillBacklog()
				db.exec(append(db.CreateTaken(), "CREATE TABLE m (id BIGINT PRIMARY KEY, s TEXT)", "CREATE TABLE q (id BIGINT, s TEXT)")...)
				for _, write := range []func(tx *sql.Tx) error{
					db.apply(counters(t, "t", "id int64"), backlogOf(func(n int64) []any { return []any{n, int64(math.MaxInt64 / 2)} })),
					db.apply(counters(t, "t", "name text"), backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), int64(1)} })),
					db.apply(table(t, "m", 1, 1, "id int64", "s text"), backlogOf(func(n int64) []any { return []any{n, strings.Repeat("'", 200)} })),
					db.runForBacklog(t.Context(), "INSERT INTO q VALUES (:id, :s)"),
				} {
					db.must(db.commit(write))
				}
				db.must(db.move("j", movesOf("", strings.Repeat("a", 70))...))
				db.must(db.move("j", movesOf(strings.Repeat("a", 70), strings.Repeat("b", 70))...))
			}
		})
	}
}

// With many keys, a server would rather go through the whole table, and wait for the rows of others.
func TestLongStatementsLockOnlyTheirRows(t *testing.T) {
	storetest.ForDatabases(t, []string{"MariaDB with REPEATABLE READ", "MySQL with REPEATABLE READ"}, func(t *testing.T, database storetest.Database) {
		db := openLive(t, database)
		db.fillBacklog()
		db.exec("INSERT INTO t VALUES (-1, 'a', 0), (-2, 'b', 0)", "ANALYZE TABLE t")
		application, err := db.pool.BeginTx(t.Context(), nil)
		db.must(err)
		defer func() { _ = application.Rollback() }()
		_, err = application.ExecContext(t.Context(), "UPDATE t SET total = 1 WHERE id = -2")
		db.must(err)
		db.must(db.commit(db.apply(counters(t, "t", "id int64"), backlogOf(func(n int64) []any { return []any{n, int64(1)} }))))
		db.must(db.commit(db.apply(counters(t, "t", "name text"), backlogOf(func(n int64) []any { return []any{fmt.Sprint("name ", n), int64(1)} }))))
	})
}

// MariaDB does not notice that the client has gone. A sequence shows how many statements have run after the rollback.
func TestBlockEndsWhenItsCallerHasGivenUp(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "MariaDB"))
	db.exec("CREATE TABLE t (id BIGINT PRIMARY KEY, n BIGINT)", "INSERT INTO t VALUES (1, 0)", "CREATE SEQUENCE ran")
	ctx, cancel := context.WithTimeout(t.Context(), 300*time.Millisecond)
	defer cancel()
	err := db.commit(db.runForBacklog(ctx, "UPDATE t SET n = NEXTVAL(ran) + SLEEP(0.01) WHERE id = 1"))
	require.Error(t, err, "the statements were not given up")
	db.exec("UPDATE t SET n = 0") // it waits for the end of the block
	db.expect("SELECT NEXTVAL(ran) <= 40", "1")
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
			db.must(db.commit(db.apply(counters(t, "t", "name text"), rows[:500])))
			if n := db.countRowsRead() - before; n >= 20000 {
				t.Errorf("the server has gone through %d rows", n)
			}
			db.expect("SELECT sum(total) FROM t", "500")
		})
	}
}

// MariaDB goes through the whole table for a list with unsigned keys on both sides of 2^63, whatever the hint says.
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
	db.must(db.commit(db.apply(counters(t, "t", "id uint64"), rows)))
	if n := db.countRowsRead() - before; n >= 20000 {
		t.Errorf("the server has gone through %d rows", n)
	}
	db.expect("SELECT sum(total) FROM t", "200")
}

// countRowsRead returns how many rows MariaDB has read one after the other, on the pool's only connection.
func (db *liveDB) countRowsRead() (rows int) {
	db.must(db.pool.QueryRowContext(db.t.Context(), `SELECT sum(VARIABLE_VALUE) FROM information_schema.SESSION_STATUS
WHERE VARIABLE_NAME IN ('HANDLER_READ_NEXT', 'HANDLER_READ_RND_NEXT')`).Scan(&rows))
	return rows
}
