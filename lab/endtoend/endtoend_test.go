package endtoend

import (
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/lab/rig"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	selectViews    = "SELECT views FROM articles ORDER BY id"
	selectLikes    = "SELECT likes FROM photos ORDER BY id"
	selectUsers    = "SELECT id, name FROM users ORDER BY id"
	selectSlots    = "SELECT CAST(starts_at AS CHAR(19)) FROM slots ORDER BY starts_at"
	selectComments = "SELECT body FROM comments ORDER BY body"
	countComments  = "SELECT count(*), count(DISTINCT body) FROM comments"
	countParked    = "SELECT count(*) FROM lockkeeper_parked"
)

// visitor is not valid UTF-8, and contains an escape sequence of PostgreSQL's bytea text format.
const visitor = "\xff\x00\\101"

// docs/reference/versions.md lists the drivers and clients of these setups.
func TestServiceWithDefaultSettings(t *testing.T) {
	testcost.Long(t, "the end-to-end suite")
	const mysqlOptions = "charset=utf8mb4&parseTime=True&loc=Local"
	setups := []struct {
		name    string
		service service
		options string
	}{
		{
			name:    "pgx",
			service: service{Driver: "pgx", Dialect: sqlfence.Postgres, RedisClient: "go-redis"},
			options: "sslmode=disable",
		},
		{
			name:    "pq",
			service: service{Driver: "postgres", Dialect: sqlfence.Postgres, RedisClient: "rueidis"},
			options: "sslmode=disable",
		},
		{
			name:    "go-sql-driver on MariaDB",
			service: service{Driver: "mysql", Dialect: sqlfence.MariaDB, RedisClient: "redigo"},
			options: mysqlOptions,
		},
		{
			name:    "go-sql-driver on MySQL",
			service: service{Driver: "mysql", Dialect: sqlfence.MySQL, RedisClient: "go-redis"},
			options: mysqlOptions,
		},
		{
			name:    "modernc",
			service: service{Driver: "sqlite", Dialect: sqlfence.SQLite, RedisClient: "valkey-go"},
			options: "_txlock=immediate&_pragma=busy_timeout(5000)&_pragma=journal_mode(WAL)&_pragma=foreign_keys(1)",
		},
		{
			name:    "mattn",
			service: service{Driver: "sqlite3", Dialect: sqlfence.SQLite, RedisClient: "redigo"},
			options: "_txlock=immediate&_busy_timeout=5000&_journal_mode=WAL&_foreign_keys=on",
		},
	}

	// The setups mostly wait, so they all run concurrently. t.Parallel would limit them to the number of cores.
	var running sync.WaitGroup
	for _, setup := range setups {
		running.Go(func() {
			t.Run(setup.name+" with "+setup.service.RedisClient, func(t *testing.T) {
				a := newApp(t, setup.service, setup.options)
				first := a.startService("first")

				// Each step builds on the rows of the previous ones.
				flushValidData(a)
				updateMirrors(a)
				parkBadValuesAndOrphans(a)
				holdRows(a)
				killDuringBacklog(a, first)
			})
		})
	}
	running.Wait()
}

func comment(articleID int, body string) string {
	return fmt.Sprintf(`{"article_id": %d, "body": %q, "posted_at": "2026-03-04T01:30:00Z"}`, articleID, body)
}

func like(a *app, photoID, n int) {
	a.t.Helper()
	a.do("HINCRBY", "likes", fmt.Sprint(photoID, ":", visitor), n)
}

func flushValidData(a *app) {
	a.do("INCRBY", "views:1", 10)
	a.do("RPUSH", "comments", comment(1, "a 😀"))
	a.do("HSET", "user:1", "name", "Ann")
	a.do("HSET", "user:2", "name", "Bob")
	a.do("SADD", "slots", "2026-03-04 09:00:00", "2026-03-04 10:00:00", "2026-03-04 11:00:00")
	like(a, 1, 10)

	a.waitForRows(selectViews, "10;0;0")
	a.waitForRows("SELECT article_id, body, CAST(posted_at AS CHAR(19)) FROM comments", "1 a 😀 2026-03-04 09:30:00")
	a.waitForRows(selectUsers, "1 Ann;2 Bob")
	a.waitForRows(selectSlots, "2026-03-04 09:00:00;2026-03-04 10:00:00;2026-03-04 11:00:00")
	a.waitForRows(selectLikes, "10;0;0")
	a.assertRows("SELECT last_visitor FROM photos WHERE id = 1", visitor)
	a.waitForRows("SELECT DISTINCT service FROM ticks", "first")
}

func updateMirrors(a *app) {
	a.do("HSET", "user:1", "name", "Anna")
	a.do("DEL", "user:2")
	a.do("SREM", "slots", "2026-03-04 10:00:00")
	a.do("SADD", "slots", "2026-03-04 12:00:00")

	a.waitForRows(selectUsers, "1 Anna")
	a.waitForRows(selectSlots, "2026-03-04 09:00:00;2026-03-04 11:00:00;2026-03-04 12:00:00")
}

// parkBadValuesAndOrphans mixes valid data with values that only the database can reject.
func parkBadValuesAndOrphans(a *app) {
	const missingArticle = 404
	tooLong := strings.Repeat("x", 21)

	a.do("INCR", fmt.Sprint("views:", missingArticle))
	a.do("INCR", "views:1")
	a.do("RPUSH", "comments", comment(1, "b"), comment(1, tooLong), comment(missingArticle, "orphan"), comment(1, "c"))
	a.do("HSET", "user:3", "name", tooLong)
	a.do("HSET", "user:4", "name", "Dan")
	like(a, 3, -1) // violates the CHECK constraint
	like(a, 1, 1)

	a.waitForRows(selectViews, "11;0;0")
	a.waitForRows(selectComments, "a 😀;b;c")
	a.waitForRows(selectUsers, "1 Anna;4 Dan")
	a.waitForRows(selectLikes, "11;0;0")
	a.waitForRows(countParked, "4") // a mirror's parked keys stay in Redis

	a.do("HSET", "user:3", "name", "Cy")
	a.waitForRows(selectUsers, "1 Anna;3 Cy;4 Dan")
}

// holdRows updates rows in an open transaction while the flush has increments for them and for their neighbors.
func holdRows(a *app) {
	tx := a.beginTx()
	defer tx.Rollback() // has no effect after the commit
	for _, statement := range []string{
		"UPDATE articles SET views = views + 100 WHERE id = 2",
		"UPDATE photos SET likes = likes + 100 WHERE id = 2",
	} {
		_, err := tx.ExecContext(a.t.Context(), statement)
		require.NoError(a.t, err, statement)
	}

	a.do("MSET", "views:1", 1, "views:2", 1, "views:3", 1)
	a.do("HSET", "likes", "1:"+visitor, 1, "2:"+visitor, 1, "3:"+visitor, 1)
	if a.service.Dialect == sqlfence.SQLite {
		time.Sleep(7 * time.Second) // the whole database is locked, so let the worker's busy timeout expire
	} else {
		a.waitForRows(selectViews, "12;0;1")
		a.waitForRows(selectLikes, "12;0;1")
	}
	require.NoError(a.t, tx.Commit())

	a.waitForRows(selectViews, "12;101;1")
	a.waitForRows(selectLikes, "12;101;1")
}

// killDuringBacklog kills the active worker once it has written part of a backlog. The standby must write the rest,
// and nothing twice.
func killDuringBacklog(a *app, active *rig.Child) {
	const earlierComments, backlog = 3, 5000
	standby := a.startService("second")
	push := []any{"RPUSH", "comments"}
	for i := range backlog {
		push = append(push, comment(1, fmt.Sprint("backlog ", i)))
	}

	a.do(push...)
	increments := 0
	a.retry(func() error {
		a.do("INCR", "views:3")
		like(a, 3, 1)
		increments++
		return a.checkRows("SELECT DISTINCT article_id FROM comments WHERE body LIKE 'backlog%'", "1")
	})
	active.Kill()
	a.do("INCR", "views:3")
	like(a, 3, 1)
	increments++
	a.do("HSET", "user:1", "name", "Annie")
	a.do("DEL", "user:4")

	totals := fmt.Sprint("12;101;", 1+increments)
	comments := fmt.Sprint(earlierComments+backlog, earlierComments+backlog)
	a.waitForRows(selectViews, totals)
	a.waitForRows(selectLikes, totals)
	a.waitForRows(countComments, comments)
	a.waitForRows(selectUsers, "1 Annie;3 Cy")
	a.waitForRows("SELECT DISTINCT service FROM ticks ORDER BY service", "first;second")

	standby.End()
	require.True(a.t, standby.AwaitExit(waitTimeout), "the service must shut down")
	assert.NoError(a.t, standby.Err())

	// The totals must be final, and not just values that the tables passed through.
	a.assertRows(selectViews, totals)
	a.assertRows(selectLikes, totals)
	a.assertRows(countComments, comments)
	a.assertRows(countParked, "4")
	a.assertRows("SELECT scheduled FROM ticks GROUP BY scheduled HAVING count(*) > 1", "")
}
