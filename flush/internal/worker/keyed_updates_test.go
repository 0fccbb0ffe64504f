package worker_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	createTickets = "CREATE TABLE tickets (id bigint PRIMARY KEY, state varchar(20), CHECK (state <> 'bad'))"
	patchTicket   = "UPDATE tickets SET state = :state WHERE id = :id"
	selectTickets = "SELECT id, state FROM tickets ORDER BY id"
	countStored   = "SELECT count(*) FROM lockkeeper_parked"
)

// newTickets inserts a row for each element of the list "new".
func newTickets() flush.Mapping {
	return flush.Mapping{
		Keys: "new", Source: flush.Lists, Each: &flush.Each{Value: "json", Oldest: flush.Left}, Take: true,
		Table: "tickets", Write: flush.Insert, Columns: flushtest.Columns("state text", "id int64"),
	}
}

// ticketQueue runs statements for each element of the list with the given name.
func ticketQueue(name string, statements ...string) flush.Mapping {
	return flush.Mapping{
		Name: name, Keys: name, Source: flush.Lists, Each: &flush.Each{Value: "json", Oldest: flush.Left}, Take: true,
		Values: flushtest.Columns("id int64", "state text"), NoRow: flush.NoRowDrop, SQL: statements,
	}
}

func pushTicket(env *flushtest.Env, list string, id int, state string) {
	env.Do("RPUSH", list, fmt.Sprintf(`{"id": %d, "state": %q}`, id, state))
}

func pauseMapping(env *flushtest.Env, name string) {
	env.T.Helper()
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(env.T.Context(), flush.Pause{Table: name, Reason: "a migration"}))
}

func TestKeyedUpdateWaitsForPausedInsert(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createTickets, "INSERT INTO tickets VALUES (1, 'new')")
		pauseMapping(env, "tickets")
		pushTicket(env, "new", 2, "new")
		pushTicket(env, "patches", 2, "paid")
		pushTicket(env, "patches", 1, "paid")
		first := env.StartWorker("a", env.Sink, nil)
		env.WaitForRows(selectTickets, "1 paid")
		first.Stop()

		env.StartWorker("b", env.Sink, nil)
		pushTicket(env, "patches", 2, "shipped")
		pushTicket(env, "patches", 1, "shipped")
		env.WaitForRows(selectTickets, "1 shipped")
		env.Resume("tickets")

		env.WaitForRows(countStored, "0")
		env.AssertRows(selectTickets, "1 shipped;2 shipped")
	}, ticketQueue("patches", patchTicket), newTickets())
}

func TestKeyedUpdatesOfOneRowKeepTheirOrder(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	const appendState = "UPDATE tickets SET state = state || :state WHERE id = :id"
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ticketQueue("x", appendState), ticketQueue("y", appendState), newTickets())
	env.Exec(createTickets)
	pauseMapping(env, "tickets")
	env.StartWorker("a", env.Sink, nil)
	for i, list := range []string{"x", "y", "x"} {
		pushTicket(env, list, 1, fmt.Sprint(i+1))
		env.WaitForRows(countStored, fmt.Sprint(i+1))
	}

	env.Exec("INSERT INTO tickets VALUES (1, '')")
	pushTicket(env, "y", 1, "4")

	env.WaitForRows("SELECT length(state) FROM tickets", "4")
	env.AssertRows(selectTickets, "1 1234")
}

// createHistory creates a table in which logTicket lists the entries in the order in which they are written.
func createHistory(env *flushtest.Env) {
	env.Exec("CREATE TABLE history (position bigint, id bigint)")
}

const (
	logTicket     = "INSERT INTO history SELECT count(*), :id FROM history"
	selectHistory = "SELECT id FROM history ORDER BY position"
)

func TestKeyedUpdateWithSeveralStatementsHoldsItsList(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createTickets, "INSERT INTO tickets VALUES (1, 'new'), (2, 'new'), (3, 'new')")
		createHistory(env)
		pauseMapping(env, "tickets")
		pushTicket(env, "new", 4, "new")
		for _, id := range []int{1, 7, 2, 8, 4} { // 7 and 8 are never inserted
			pushTicket(env, "patches", id, "paid")
		}
		first := env.StartWorker("a", env.Sink, nil)
		env.WaitForRows(countStored, "4")
		first.Stop()

		env.StartWorker("b", env.Sink, nil)
		pushTicket(env, "patches", 3, "paid")
		env.WaitForRows(countStored, "5")
		pushTicket(env, "corrections", 3, "refunded") // another list doesn't overtake the entries that are held up
		env.WaitForRows(countStored, "6")
		env.Resume("tickets")

		env.WaitForRows(countStored, "0")
		env.AssertRows(selectHistory, "1;7;2;8;4;3")
		env.AssertRows(selectTickets, "1 paid;2 paid;3 refunded;4 paid")
	}, ticketQueue("patches", patchTicket, logTicket), ticketQueue("corrections", patchTicket), newTickets())
}

// An application that caps its list would trim the entries that stayed in Redis.
func TestListThatWaitsForARowIsStillConsumed(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const burst = 2500 // more than may wait behind a violated foreign key
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ticketQueue("patches", patchTicket, logTicket), newTickets())
	env.Exec(createTickets, "INSERT INTO tickets VALUES (1, 'new')")
	createHistory(env)
	pauseMapping(env, "tickets")
	env.StartWorker("a", env.Sink, nil)
	pushTicket(env, "patches", 7, "paid") // this ticket is never inserted
	for range burst {
		pushTicket(env, "patches", 1, "paid")
	}
	env.WaitForRows(countStored, fmt.Sprint(burst+1))

	pushTicket(env, "patches", 1, "shipped")

	env.WaitForRows(countStored, fmt.Sprint(burst+2))
	env.Resume("tickets")
	env.WaitForRows(countStored, "0")
	env.AssertRows(selectHistory+" LIMIT 2", "7;1")
	env.AssertRows(selectTickets, "1 shipped")
}

// The insert of ticket 1 waits behind its removal, the removal behind its patch, and the patch behind that of ticket 7.
func TestKeyedUpdateDoesNotWaitForInsertBehindItsOwnList(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	removals := ticketQueue("removals", patchTicket, "DELETE FROM tickets WHERE id = :id")
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ticketQueue("patches", patchTicket, logTicket), removals, newTickets())
	env.Exec(createTickets, "INSERT INTO tickets VALUES (1, 'new')")
	createHistory(env)
	pauseMapping(env, "tickets")
	env.StartWorker("a", env.Sink, nil)
	pushTicket(env, "patches", 7, "paid")
	pushTicket(env, "patches", 1, "paid")
	env.WaitForRows(countStored, "2")
	pushTicket(env, "removals", 1, "removed")
	env.WaitForRows(countStored, "3")
	pushTicket(env, "new", 1, "again")

	env.Resume("tickets")

	env.WaitForRows(selectTickets, "1 again")
	env.AssertRows(selectHistory, "7;1")
}

// Both lists update ticket 1. The reply is consumed first, but can only be written after the note that it refers to.
func TestListThatLacksAParentLetsItsInserterOvertake(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createTickets, "INSERT INTO tickets VALUES (1, 'new')", "CREATE TABLE notes (name text PRIMARY KEY)",
			"INSERT INTO notes VALUES ('old')", "CREATE TABLE replies (id bigint, note text REFERENCES notes)")
		pauseMapping(env, "tickets")
		env.StartWorker("a", env.Sink, nil)
		pushTicket(env, "replies", 7, "old")
		pushTicket(env, "replies", 1, "late")
		pushTicket(env, "replies", 1, "old")
		env.WaitForRows(countStored, "3")
		pushTicket(env, "notes", 1, "late")
		env.WaitForRows(countStored, "4")

		env.Resume("tickets")

		env.WaitForRows("SELECT id, note FROM replies ORDER BY id, note", "1 late;1 old;7 old")
	}, ticketQueue("replies", patchTicket, "INSERT INTO replies VALUES (:id, :state)"),
		ticketQueue("notes", patchTicket, "INSERT INTO notes VALUES (:state)"), newTickets())
}

func TestKeyedUpdateIsParkedOnlyWithItsOwnInsert(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createTickets, "CREATE TABLE history (id bigint)")
		pushTicket(env, "new", 1, "bad")
		env.Do("RPUSH", "new", `{"state": "new", "id": 2`, "not even JSON")
		for id := 1; id <= 3; id++ {
			pushTicket(env, "patches", id, "paid")
		}

		stats := env.RunPass()

		env.AssertRows("SELECT id FROM history", "3")
		assert.Equal(t, stats.Dropped, 1)
		env.AssertDirtyAndParked(0, 5)

		// A retry must not discard the patches while their inserts are still parked.
		env.RetryEntries()
		env.RunPass()
		env.AssertRows(countStored, "5")
		env.AssertPauses()
	}, ticketQueue("patches", patchTicket, "INSERT INTO history VALUES (:id)"), newTickets())
}

func TestKeyedUpdateWithAfterPassesAnInvalidInsert(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	patches := ticketQueue("patches", patchTicket)
	patches.After = []string{"tickets"}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), patches, newTickets())
	env.Exec(createTickets)
	pushTicket(env, "new", 1, "bad") // the table rejects this one
	env.Do("RPUSH", "new", `{"state": "new", "id": 2`)
	pushTicket(env, "patches", 1, "paid")
	pushTicket(env, "patches", 2, "paid")

	stats := env.RunPass()

	assert.Equal(t, stats.Dropped, 1)
	env.AssertRows(countStored+" WHERE mapping = 'patches'", "1")
}

func TestKeyedUpdateWaitsWhileItsInsertIsRetried(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE states (name text PRIMARY KEY)", "INSERT INTO states VALUES ('paid')",
			"CREATE TABLE tickets (id bigint PRIMARY KEY, state text REFERENCES states)", "CREATE TABLE history (id bigint)")
		env.StartWorker("a", env.Sink, nil)
		pushTicket(env, "new", 1, "new")
		pushTicket(env, "patches", 2, "paid")
		pushTicket(env, "patches", 1, "paid")
		env.WaitForRows("SELECT id FROM history", "2")

		env.Exec("INSERT INTO states VALUES ('new')")

		env.WaitForRows(selectTickets, "1 paid")
	}, ticketQueue("patches", patchTicket, "INSERT INTO history VALUES (:id)"), newTickets())
}

func TestKeyedUpdateDoesNotKeepOrphansFromBeingDropped(t *testing.T) {
	testcost.Long(t, "waits for all attempts")
	t.Parallel()
	inserts := newTickets()
	inserts.NoRow = flush.NoRowDrop
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE states (name text PRIMARY KEY)",
			"CREATE TABLE tickets (id bigint PRIMARY KEY, state text REFERENCES states)")
		env.StartWorker("a", env.Sink, nil)
		env.Do("RPUSH", "new", "an unrelated entry that is parked")
		pushTicket(env, "new", 1, "deleted")
		pushTicket(env, "patches", 1, "paid")
		env.WaitForRows(countStored, "3")

		env.WaitForRows(countStored, "1")
	}, ticketQueue("patches", patchTicket), inserts)
}

func TestKeyedUpdateBringsTheScanOfItsInserterForward(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), slowPosts("post"),
		ticketQueue("patches", "UPDATE post SET likes = length(:state) WHERE id = :id"))
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint)")
	startAndScan(env, "a")
	env.WaitForStatus("both scans have ended", func(s flush.Status) bool { return len(s.Members[0].Scans) == 2 })
	env.Do("HSET", "post:7", "likes", 1)
	pushTicket(env, "patches", 6, "paid") // this post is never inserted
	pushTicket(env, "patches", 7, "paid")

	env.WaitForRows("SELECT id, likes FROM post", "7 4")
	env.WaitForRows(countStored, "0")
}

func TestStatusNamesTheScanThatAListWaitsFor(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), slowPosts("post"),
		ticketQueue("patches", "UPDATE post SET likes = length(:state) WHERE id = :id", logTicket))
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint)")
	createHistory(env)
	startAndScan(env, "a")

	env.WaitForStatus("the list waits for a scan", func(s flush.Status) bool {
		pushTicket(env, "patches", 6, "paid") // each wait is short, so keep starting new ones
		return s.AwaitedScan == "post"
	})

	env.WaitForStatus("the wait is over", func(s flush.Status) bool { return s.Busy == 0 && s.AwaitedScan == "" })
}

func TestKeyedUpdateOfKeptStreamDoesNotWaitForPeriodicScan(t *testing.T) {
	testcost.Long(t, "waits for retries")
	t.Parallel()
	likes := flush.Mapping{
		Name: "likes", Keys: "likes", Source: flush.Streams, Repeatable: true,
		Values: flushtest.Columns("post int64", "n int64"), SQL: []string{"UPDATE post SET likes = :n WHERE id = :post"},
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), slowPosts("post"), likes)
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint)")
	startAndScan(env, "a")
	env.WaitForStatus("both scans have ended", func(s flush.Status) bool { return len(s.Members[0].Scans) == 2 })

	env.Do("HSET", "post:7", "likes", 1)
	env.Do("XADD", "likes", "*", "post", 6, "n", 2) // this post is never inserted
	env.Do("XADD", "likes", "*", "post", 7, "n", 3)

	env.WaitForRows("SELECT id, likes FROM post", "7 3")
	env.AssertRows(countStored, "0")
}

func TestKeyedUpdateWithoutInserterIsNotLookedUp(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), ticketQueue("patches", patchTicket))
	env.Exec(createTickets)
	pushTicket(env, "patches", 1, "paid")

	stats := env.RunPass()

	assert.Equal(t, stats.Taken, 1)
	assert.Equal(t, stats.Dropped, 0)
}

// Each case has 300 entries for rows that exist, under two spellings, and one for a missing row.
func TestNoRowParkParksOnlyUpdatesWithoutARow(t *testing.T) {
	testcost.Long(t, "the waits for a missing row")
	t.Parallel()
	tests := []struct{ name, unique, where string }{
		{name: "one column", unique: "state", where: "state = :state AND :id > 0"},
		{name: "two columns", unique: "id, state", where: "t.state = :state AND :id = id"},
		{name: "constant and function", unique: "id, state", where: "id = 1 AND state = lower(:state) AND :id > 0"},
	}
	caseInsensitive := map[sqlfence.Dialect]string{
		sqlfence.SQLite: "varchar(20) COLLATE NOCASE", sqlfence.Postgres: "char(20)",
		sqlfence.MariaDB: "varchar(20) COLLATE utf8mb4_general_ci", sqlfence.MySQL: "varchar(20) COLLATE utf8mb4_general_ci",
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			patches := ticketQueue("patches", "UPDATE tickets AS t SET n = n + 1 WHERE "+tt.where)
			patches.NoRow = flush.NoRowPark
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE tickets (id int, state " + caseInsensitive[env.Database.Kind] + ", n int, UNIQUE (" + tt.unique + "))")
				otherSpelling := "S%d"
				if env.Database.Kind == sqlfence.Postgres {
					otherSpelling = "s%d " // char(n) ignores trailing spaces
				}
				if tt.name == "constant and function" {
					otherSpelling = "S%d"
				}
				const rows = 150
				for i := range rows {
					env.Exec(fmt.Sprintf("INSERT INTO tickets VALUES (1, 's%d', 0)", i))
					pushTicket(env, "patches", 1, fmt.Sprint("s", i))
					pushTicket(env, "patches", 1, fmt.Sprintf(otherSpelling, i))
				}
				pushTicket(env, "patches", 1, "late")
				env.Do("RPUSH", "patches", `{"id": 1, "state": null}`)

				env.RunPass()

				env.AssertRows("SELECT n, count(*) FROM tickets GROUP BY n", "2 150")
				env.AssertDirtyAndParked(0, 1)

				env.Exec("INSERT INTO tickets VALUES (1, 'late', 0)")
				env.RetryEntries()
				env.RunPass()
				env.AssertRows("SELECT n FROM tickets WHERE state = 'late'", "1")
			}, patches)
		})
	}
}

// InnoDB makes an UPDATE wait for an uncommitted insert, but not a plain SELECT.
func TestNoRowParkWaitsForUncommittedRowOnMySQL(t *testing.T) {
	testcost.Long(t, "waits for a lock")
	t.Parallel()
	patches := ticketQueue("patches", patchTicket)
	patches.NoRow = flush.NoRowPark
	flushtest.ForDatabases(t, []string{"MariaDB", "MySQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createTickets)
		tx := env.HoldLocks("INSERT INTO tickets VALUES (1, 'new')")
		env.StartWorker("a", env.Sink, nil)
		pushTicket(env, "patches", 1, "paid")
		env.WaitForRows(countStored, "1")

		env.RequireNoError(tx.Commit())

		env.WaitForRows(selectTickets, "1 paid")
	}, patches)
}

func TestNoRowParkNeedsAUniqueKey(t *testing.T) {
	t.Parallel()
	patches := ticketQueue("patches", "UPDATE tickets SET id = :id WHERE state = :state")
	patches.NoRow = flush.NoRowPark
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), patches)
	env.Exec(createTickets)

	assert.ErrorContains(t, env.Sink.CheckMappings(t.Context()), "doesn't name its row by a unique key")

	env.Exec("CREATE UNIQUE INDEX by_state ON tickets (state)")
	assert.NoError(t, env.Sink.CheckMappings(t.Context()))
}
