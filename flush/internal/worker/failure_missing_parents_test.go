package worker_test

import (
	"fmt"
	"net/url"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/flush/internal/retry"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// lateEvents consumes a queue of events that reference posts, and drops those whose post is missing.
func lateEvents() flush.Mapping {
	m := jsonQueue("events", "event", "post int64", "n int64")
	m.NoRow = flush.NoRowDrop
	return m
}

// droppedCount returns how many entries the job's only worker has dropped.
func droppedCount(s flush.Status) int {
	if len(s.Members) == 0 {
		return 0
	}
	return s.Members[0].Total.Dropped
}

// awaitDropped waits for at least want drops. There can be more, because a scan may mark a dropped key again.
func awaitDropped(env *flushtest.Env, want int) {
	env.T.Helper()
	env.WaitForStatus(fmt.Sprint(want, " entries are dropped, and none waits"), func(s flush.Status) bool {
		return droppedCount(s) >= want && s.Dirty+s.Waiting+s.Busy == 0
	})
}

// A burst of orphans takes a few transactions, and its good rows need not wait for the retries.
func TestOrphansDoNotHoldUpAQueue(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for name, m := range map[string]flush.Mapping{"drop": lateEvents(), "park": parkedEvents()} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) { consumeOrphans(env, m, 3000) }, m)
		})
	}
}

// parkedEvents is lateEvents with the default for NoRow.
func parkedEvents() flush.Mapping {
	m := lateEvents()
	m.NoRow = ""
	return m
}

func TestOrphansAreParkedByDefault(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	const orphans = 30
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		consumeOrphans(env, parkedEvents(), orphans)

		env.StartWorker("next", env.Sink, nil)
		env.WaitForStatus("the orphans are parked", func(s flush.Status) bool { return s.Parked == orphans && s.Busy == 0 })
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", fmt.Sprint(orphans))
		const advice = "if the mapping reads the right ID and that row was deleted, set no_row: drop"
		assert.Contains(t, env.AllParked()[0].Reason, "missing row of the table post; "+advice)
		env.AssertPauses()

		env.Exec("INSERT INTO post VALUES (100)")
		env.RetryEntries()
		env.WaitForRows("SELECT post, n FROM event ORDER BY n", "100 1;1 2;- 3")
	}, parkedEvents())
}

// A drain waits until the orphans are parked.
func TestSecondAttemptParksAllOrphans(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	const orphans = 200
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), parkedEvents())
	env.CreateChildren("event (post bigint, n bigint")
	for i := range orphans {
		env.Do("RPUSH", "events", fmt.Sprintf(`{"post":%d,"n":1}`, 100+i))
	}
	session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) { cfg.Batch = 500 }))

	env.RunPassWith(session)
	time.Sleep(retry.MinDelay)
	env.RunPassWith(session)

	status := env.ReadStatus()
	assert.Equal(t, status.Parked, orphans)
	assert.Equal(t, status.Busy, 0)
}

func TestParentInsertedByATriggerIsNotMissing(t *testing.T) {
	t.Parallel()
	const mysqlTrigger = "CREATE TRIGGER add_post BEFORE INSERT ON event FOR EACH ROW " +
		"INSERT INTO post SELECT NEW.post FROM DUAL WHERE NEW.n = 3"
	triggers := map[sqlfence.Dialect][]string{
		sqlfence.SQLite: {
			"CREATE TRIGGER add_post BEFORE INSERT ON event WHEN NEW.n = 3 BEGIN INSERT INTO post VALUES (NEW.post); END",
		},
		sqlfence.Postgres: {
			"CREATE FUNCTION add_post() RETURNS trigger LANGUAGE plpgsql " +
				"AS 'BEGIN INSERT INTO post VALUES (NEW.post); RETURN NEW; END'",
			"CREATE TRIGGER add_post BEFORE INSERT ON event FOR EACH ROW WHEN (NEW.n = 3) EXECUTE FUNCTION add_post()",
		},
		sqlfence.MariaDB: {mysqlTrigger},
		sqlfence.MySQL:   {mysqlTrigger},
	}
	for name, m := range map[string]flush.Mapping{"drop": lateEvents(), "park": parkedEvents()} {
		t.Run(name, func(t *testing.T) {
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE post (id bigint PRIMARY KEY)",
					"CREATE TABLE event (post bigint, n bigint, FOREIGN KEY (post) REFERENCES post (id))")
				env.Exec(triggers[env.Database.Kind]...)
				env.Do("RPUSH", "events", `{"post":9,"n":1}`, `{"post":5,"n":2}`, `{"post":5,"n":3}`)

				env.RunPass()
				env.RunPass() // the first attempt tries only one row for each parent

				env.AssertRows("SELECT post, n FROM event WHERE n <> 2", "5 3")
			}, m)
		})
	}
}

func TestMutuallyReferencingRowsAreWrittenDespiteOrphan(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "person:{id}", Table: "person", NoRow: flush.NoRowDrop,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Columns("partner int64"),
	}
	flushtest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE person (id bigint PRIMARY KEY, " +
			"partner bigint REFERENCES person (id) DEFERRABLE INITIALLY DEFERRED)")
		env.SetMarked("person:1", "partner", "3")
		env.SetMarked("person:2", "partner", "9")
		env.SetMarked("person:3", "partner", "1")

		s := env.NewSession()
		env.RunPassWith(s)
		env.SkipRetryDelay()
		env.RunPassWith(s)

		env.AssertRows("SELECT id FROM person ORDER BY id", "1;3")
	}, m)
}

// Pass doesn't normally scan for the posts, so both updates find no row at first.
func TestPassFindsTheRowOfAnUpdate(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	id := flushtest.Columns("id int64")
	posts := slowPosts("post")
	for name, takes := range map[string]bool{"dirty key": false, "consumed entry": true} {
		views := flush.Mapping{
			Keys: "views:{id}", Source: flush.Strings, Take: takes, Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
			Key: id, Columns: flushtest.Overwritten("views int64"),
		}
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint, views bigint)")
				env.Do("HSET", "post:7", "likes", 1)
				env.DoMarked("views:7", "SET", "5")
				env.DoMarked("views:9", "SET", "5")

				assert.Equal(t, env.RunPass().Dropped, 1)

				env.AssertRows("SELECT id, views FROM post", "7 5")
				env.AssertDirtyAndParked(0, 0)
			}, posts, views)
		})
	}
}

func TestPassDoesNotWaitForAJobWithoutAWorker(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	id := flushtest.Columns("id int64")
	views := flush.Mapping{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Key: id, Columns: flushtest.Overwritten("views int64"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), views)
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint, views bigint)")
	posts := flush.Mapping{Keys: "post:{id}", Take: true, Table: "post", Key: id, Columns: flushtest.Overwritten("likes int64")}
	env.WithJobName("posts").WithMappings(posts).RunPass()

	env.Do("SET", "views:7", "5")
	env.RunPass()

	env.AssertDirtyAndParked(0, 1)
}

// Retries get a quarter of the time, so a database server on a busy machine would need minutes for thousands.
func TestNextWorkerDropsOrphans(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		orphans := 100
		if env.Database.Kind == sqlfence.SQLite {
			orphans = 3000
		}
		consumeOrphans(env, lateEvents(), orphans)

		env.Exec("INSERT INTO post VALUES (100)")
		env.StartWorker("next", env.Sink, nil)
		for step := 0; step < orphans; step += 200 { // each step has its own time limit
			env.WaitForStatus("more orphans are dropped", func(s flush.Status) bool { return droppedCount(s) > step })
		}
		awaitDropped(env, orphans-1)

		assert.Equal(t, droppedCount(env.ReadStatus()), orphans-1)
		env.AssertRows("SELECT post, n FROM event ORDER BY n", "100 1;1 2;- 3")
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "0")
	}, lateEvents())
}

// consumeOrphans queues events for missing posts, starting at ID 100, and then two valid ones. It checks that a
// single pass writes the valid ones.
func consumeOrphans(env *flushtest.Env, m flush.Mapping, orphans int) {
	env.CreateChildren("event (post bigint, n bigint")
	env.DoInTransaction(func(p redis.Pipeliner) {
		for i := range orphans {
			p.RPush(env.T.Context(), "events", fmt.Sprintf(`{"post":%d,"n":1}`, 100+i))
		}
		p.RPush(env.T.Context(), "events", `{"post":1,"n":2}`, `{"n":3}`)
	})

	transactions := 0
	env.RunPassWith(env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
		cfg.Batch = 500 // on a busy machine, the worker would choose smaller transactions
		cfg.Trace.Transaction = func(flush.TransactionTrace) { transactions++ }
	})))

	env.AssertRows("SELECT post, n FROM event ORDER BY n", "1 2;- 3")
	assert.LessOrEqual(env.T, transactions, 1000, "transactions")
	if m.NoRow == flush.NoRowDrop {
		assert.Equal(env.T, env.ReadStatus().Parked, 0)
	}
}

// No lookup can tell whether an earlier row of the same transaction is the parent.
func TestOrphansInSelfReferencingTableShareTransactions(t *testing.T) {
	t.Parallel()
	const orphans = 300
	replies := lateEvents()
	replies.Columns = flushtest.Columns("id int64", "parent int64")
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		foreignKey := "FOREIGN KEY (parent) REFERENCES event (id)"
		if env.Database.Kind == sqlfence.Postgres {
			foreignKey += " DEFERRABLE INITIALLY DEFERRED"
		}
		env.Exec("CREATE TABLE event (id bigint PRIMARY KEY, parent bigint, " + foreignKey + ")")
		env.Exec("INSERT INTO event VALUES (0, NULL)")
		env.DoInTransaction(func(p redis.Pipeliner) {
			for i := range orphans {
				p.RPush(t.Context(), "events", fmt.Sprintf(`{"id":%d,"parent":%d}`, 1000+i, 5000+i%100))
			}
			p.RPush(t.Context(), "events", `{"id":1,"parent":0}`)
		})
		env.Config.Batch = 500 // on a busy machine, the worker would choose smaller transactions

		transactions := 0
		env.RunPassWith(env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
			cfg.Trace.Transaction = func(flush.TransactionTrace) { transactions++ }
		})))

		env.AssertRows("SELECT id FROM event ORDER BY id", "0;1")
		assert.LessOrEqual(t, transactions, orphans)
	}, replies)
}

func TestEachKindOfMappingDropsOrphans(t *testing.T) {
	testcost.Long(t, "the tests that wait for missing parents")
	t.Parallel()
	id, post := flushtest.Columns("id int64"), flushtest.Columns("post int64")
	mappings := []flush.Mapping{
		{Keys: "whole:{id}", Follow: true, Table: "whole", Key: id, Columns: post},
		{
			Keys: "saved:{id}", Source: flush.Sets, Follow: true, Table: "saved",
			Key: id, Columns: flushtest.Columns("post int64 member"),
		},
		{Keys: "fields", Each: &flush.Each{Name: "{id}"}, Missing: flush.Keep, Table: "fields", Key: id, Columns: post},
		{
			Keys: "log:{id}", Source: flush.Streams, Follow: true, Table: "log",
			Key: id, Columns: append(flushtest.Columns("entry text id"), post...),
		},
		{
			Keys: "views:{post}", Source: flush.Strings, Take: true, Table: "views",
			Key: post, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}},
		},
		{
			Keys: "latest", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Oldest: flush.Left}, Take: true,
			Table: "latest", Key: id, Columns: flushtest.Overwritten("post int64"),
		},
		{
			Keys: "carts", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Path: "items"}, Take: true,
			Table: "cart", Write: flush.Insert, Columns: post,
		},
		{Keys: "reply:{id}", Follow: true, Table: "reply", Key: id, Columns: flushtest.Columns("parent int64")},
	}
	for i := range mappings {
		mappings[i].NoRow = flush.NoRowDrop
	}

	databases := storetest.Kinds
	if testing.Short() {
		databases = []string{"SQLite"}
	}
	flushtest.ForDatabases(t, databases, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren(
			"whole (id bigint PRIMARY KEY, post bigint",
			"saved (id bigint, post bigint, PRIMARY KEY (id, post)",
			"fields (id bigint PRIMARY KEY, post bigint",
			"log (id bigint, entry varchar(40), post bigint, PRIMARY KEY (id, entry)",
			"views (post bigint PRIMARY KEY, n bigint",
			"latest (id bigint PRIMARY KEY, post bigint",
			"cart (post bigint")
		env.Exec("CREATE TABLE reply (id bigint PRIMARY KEY, parent bigint, FOREIGN KEY (parent) REFERENCES reply (id))")
		const missingPost, existingPost = 9, 1
		for i, post := range []int{missingPost, existingPost} {
			env.Do("HSET", fmt.Sprint("whole:", i), "post", post)
			env.Do("SADD", "saved:1", post)
			env.Do("HSET", "fields", i, post)
			env.Do("XADD", "log:1", "*", "post", post)
			env.Do("INCR", fmt.Sprint("views:", post))
			env.Do("RPUSH", "latest", fmt.Sprintf(`{"id":1,"post":%d}`, post))
			env.Do("HSET", fmt.Sprint("reply:", i), "parent", post)
		}
		env.Do("RPUSH", "carts", `{"items":[{"post":9},{"post":1}]}`)

		env.StartWorker("a", env.Sink, nil)
		// A dirty key is dropped after ten attempts, which can outlast a single wait on a busy host.
		env.WaitForStatus("the first orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 0 })
		awaitDropped(env, len(mappings)-1) // in a transaction of their own, the second entry of latest replaces the first

		for _, m := range mappings {
			column := "post"
			if m.Table == "reply" {
				column = "parent"
			}
			env.AssertRows("SELECT "+column+" FROM "+m.Table, fmt.Sprint(existingPost))
		}
		env.AssertDirtyAndParked(0, 0)
	}, mappings...)
}

// If all entries of a mapping lack their parents, it probably reads the wrong field, unless the parents are pending.
func TestOrphansInDoubtAreKept(t *testing.T) {
	testcost.Long(t, "the tests that wait for missing parents")
	t.Parallel()
	other := lateEvents()
	other.Keys, other.Table = "others", "other"
	posts := flush.Mapping{
		Keys: "posts", Source: flush.Sets, Missing: flush.Keep, Table: "post", Columns: flushtest.Columns("id int64 member"),
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), posts, lateEvents(), other)
	env.CreateChildren("event (post bigint, n bigint")
	env.Exec("CREATE TABLE gone (id bigint PRIMARY KEY)", "CREATE TABLE other (post bigint REFERENCES gone, n bigint)")
	env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(t.Context(), flush.Pause{Table: "post"}))
	env.Do("SADD", "posts", 7)
	env.Do("RPUSH", "events", `{"post":7,"n":1}`)
	for range parkAllowance + 5 {
		env.Do("RPUSH", "others", `{"post":7,"n":1}`)
	}

	env.StartWorker("a", env.Sink, nil)
	env.WaitForStatus("the entries beyond the allowance are parked", func(s flush.Status) bool { return s.Parked == 5 })
	assert.Contains(t, env.AllParked()[0].Reason, "has never written a row")

	env.Resume("post")
	env.WaitForRows("SELECT post, n FROM event", "7 1")
}

// The tenant of a shared server may read neither the list of its databases nor the parents of its rows.
func TestOrphansWaitDespiteMinimalPrivileges(t *testing.T) {
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren("event (post bigint, n bigint")
		u, err := url.Parse(env.Database.URL)
		env.RequireNoError(err)
		role := "tenant_" + u.Path[1:]
		env.Exec("CREATE ROLE "+role+" LOGIN", "REVOKE SELECT ON pg_database FROM PUBLIC",
			"GRANT ALL ON event, lockkeeper_fence, lockkeeper_taken, lockkeeper_parked TO "+role)
		u.User = url.User(role)
		database := env.Database
		database.URL = u.String()
		env.Sink = env.NewSink(database.Open(t))

		env.Do("RPUSH", "events", `{"post":7,"n":1}`, `{"post":7,"n":2}`, `{"post":1,"n":3}`, `{"post":8,"n":4}`)
		env.RunPass()

		env.AssertRows("SELECT post, n FROM event", "1 3")
		status := env.ReadStatus()
		assert.Equal(t, status.Busy, 3)
		assert.Equal(t, status.Parked, 0)
	}, lateEvents())
}

// Each parent is merely late. The witness is a real orphan, whose drop shows that all attempts have been made.
func TestLateParentsLoseNoEntry(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	posts := slowPosts("post")
	posts.Take = false
	newParentJob := func(env *flushtest.Env, scan time.Duration) *flushtest.Env {
		return env.WithJobName("posts").WithMappings(flush.Mapping{
			Keys: "posts", Source: flush.Sets, Scan: scan, Missing: flush.Keep, Table: "post", Columns: flushtest.Columns("id int64 member"),
		})
	}

	for name, delay := range map[string]func(env *flushtest.Env) (end func()){
		"a long transaction": func(env *flushtest.Env) func() {
			tx := env.HoldLocks("INSERT INTO post VALUES (7, 1)")
			return func() { env.RequireNoError(tx.Commit()) }
		},
		"another job": func(env *flushtest.Env) func() {
			other := newParentJob(env, 0)
			other.RunPass()
			return func() {
				env.Do("SADD", "posts", 7)
				other.RunPass()
			}
		},
		"the scan of another job": func(env *flushtest.Env) func() {
			other := newParentJob(env, time.Hour)
			other.StartWorker("b", other.Sink, nil)
			other.WaitForScans()
			return func() {
				env.Do("SADD", "posts", 7)
				other.WaitForScans()
			}
		},
		"the next scan": func(env *flushtest.Env) func() {
			env.Do("HSET", "post:7", "likes", 1)
			return func() {}
		},
		"a parked key": func(env *flushtest.Env) func() {
			env.Do("HSET", "post:7", "likes", "many")
			return func() {
				env.WaitFor("the entry is parked too", func() bool { return len(env.AllParked()) == 2 })
				env.Do("HSET", "post:7", "likes", 1)
				env.RetryParked(env.AllParked()...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			witness := lateEvents()
			witness.Keys, witness.Table = "others", "other"
			database := storetest.NewDatabase(t, "PostgreSQL")
			env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), posts, lateEvents(), witness)
			env.CreateChildren("event (post bigint, n bigint")
			env.Exec("ALTER TABLE post ADD likes bigint", "CREATE TABLE gone (id bigint PRIMARY KEY)",
				"CREATE TABLE other (post bigint REFERENCES gone, n bigint)")
			env.StartWorker("a", env.Sink, nil)
			env.WaitForScans()

			end := delay(env)
			env.Do("RPUSH", "events", `{"post":7,"n":1}`)
			env.WaitForStatus("the entry is taken", func(flush.Status) bool { return env.Do("LLEN", "events") == int64(0) })
			env.Do("RPUSH", "others", `{"post":9,"n":1}`)
			env.WaitForStatus("the real orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 0 })

			end()
			env.WaitForRows("SELECT post FROM event", "7")
		})
	}
}

// A column default that references a missing row isn't an orphan, and neither is an update of an existing row.
func TestOtherForeignKeyViolationsAreParked(t *testing.T) {
	t.Parallel()
	latest := lateEvents()
	latest.Keys, latest.Table = "latest", "latest"
	latest.Write = ""
	latest.Each.Oldest = flush.Left
	latest.Key, latest.Columns = flushtest.Columns("id int64"), flushtest.Overwritten("post int64")
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren("event (post bigint, n bigint, tenant bigint DEFAULT 0, FOREIGN KEY (tenant) REFERENCES post (id)",
			"latest (id bigint PRIMARY KEY, post bigint")
		env.Exec("INSERT INTO latest VALUES (1, 1)")
		env.Do("RPUSH", "events", `{"post":1,"n":1}`)
		env.Do("RPUSH", "latest", `{"id":1,"post":7}`)

		env.RunPass()

		env.AssertDirtyAndParked(0, 2)
	}, lateEvents(), latest)
}

// A plain SELECT does not see the parent. One with READ UNCOMMITTED does: https://mariadb.com/kb/en/set-transaction/
func TestChildOfUncommittedParentIsNotDroppedWithOrphan(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	flushtest.ForDatabases(t, []string{"MariaDB"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren("event (post bigint, n bigint")
		tx := env.HoldLocks("INSERT INTO post VALUES (7)")
		env.Do("RPUSH", "events", `{"post":9,"n":1}`, `{"post":7,"n":2}`)

		env.StartWorker("a", env.Sink, nil)
		env.WaitForStatus("the real orphan is dropped", func(s flush.Status) bool { return droppedCount(s) > 0 })

		env.RequireNoError(tx.Commit())
		env.WaitForRows("SELECT post, n FROM event", "7 2")
	}, lateEvents())
}

// The post reaches Redis after the catch-up has finished, so the search for parents no longer protects the event.
func TestChildWaitsForLateParentThatIsBlockedByLock(t *testing.T) {
	t.Parallel()
	id := flushtest.Columns("id int64")
	posts := flush.Mapping{Keys: "post:{id}", Table: "post", Key: id, Columns: flushtest.Columns("author int64")}
	events := flush.Mapping{Keys: "event:{id}", Table: "event", Key: id, Columns: flushtest.Columns("post int64")}
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), posts, events)
	env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, author bigint)",
		"CREATE TABLE event (id bigint PRIMARY KEY, post bigint REFERENCES post)")
	appTx := lockAuthor(env, "post")
	steps := newStepper(env, env.NewSession())
	env.SetMarked("event:1", "post", "7")
	steps.retryAll(2) // the first pass requests the catch-up, and the second finishes it

	env.SetMarked("post:7", "author", "1")
	steps.retryAll(passesToParkOrphan)
	assert.Equal(t, env.ReadStatus().Parked, 0)
	env.AssertRows("SELECT count(*) FROM post", "0")

	env.RequireNoError(appTx.Commit())
	steps.passUntilNoBacklog()
	env.AssertRows("SELECT id, post FROM event", "1 7")
}
