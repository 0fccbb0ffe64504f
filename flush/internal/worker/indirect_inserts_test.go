package worker_test

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// slowPosts writes to a table, and finds new keys only if a child's worker brings its next scan forward.
func slowPosts(table string) flush.Mapping {
	return flush.Mapping{
		Keys: "post:{id}", Take: true, Scan: time.Hour, Table: table,
		Key: flushtest.Columns("id int64"), Columns: flushtest.Overwritten("likes int64"),
	}
}

// postsWithSQL is like slowPosts, but only its statement names a table.
func postsWithSQL(statement string) flush.Mapping {
	return flush.Mapping{
		Name: "posts", Keys: "post:{id}", Take: true, Scan: time.Hour,
		Values: flushtest.Columns("id int64", "likes int64"), SQL: []string{statement},
	}
}

// startAndScan starts a worker, and waits until no scan is due for an hour.
func startAndScan(env *flushtest.Env, name string) {
	env.T.Helper()
	env.StartWorker(name, env.Sink, nil)
	env.WaitForStatus("the first scan has ended", func(s flush.Status) bool {
		return len(s.Members) > 0 && len(s.Members[0].Scans) > 0
	})
	env.WaitForScans()
}

// assertEventWaitsForPost writes a post and its event to Redis, and waits for the event's row.
func assertEventWaitsForPost(env *flushtest.Env) {
	env.T.Helper()
	startAndScan(env, "a")
	env.Do("HSET", "post:7", "likes", 1)
	env.Do("RPUSH", "events", `{"post":7,"n":1}`)
	env.WaitForRows("SELECT post, n FROM event", "7 1")
}

func TestAnotherJobInsertsTheParentIndirectly(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	const mysqlTrigger = "CREATE TRIGGER add_post AFTER INSERT ON draft FOR EACH ROW INSERT INTO `post` VALUES (NEW.id)"
	triggers := map[sqlfence.Dialect][]string{
		sqlfence.SQLite: {"CREATE TRIGGER add_post AFTER INSERT ON draft BEGIN INSERT INTO post VALUES (NEW.id); END"},
		sqlfence.Postgres: {
			"CREATE FUNCTION add_post() RETURNS trigger LANGUAGE plpgsql " +
				"AS 'BEGIN INSERT INTO public.post VALUES (NEW.id); RETURN NEW; END'",
			"CREATE TRIGGER add_post AFTER INSERT ON draft FOR EACH ROW EXECUTE FUNCTION add_post()",
		},
		sqlfence.MariaDB: {mysqlTrigger},
		sqlfence.MySQL:   {mysqlTrigger},
	}
	withSQL := postsWithSQL("INSERT INTO post SELECT :id WHERE :likes > 0")
	for name, posts := range map[string]flush.Mapping{"sql without a table": withSQL, "trigger": slowPosts("draft")} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
				env.CreateChildren("event (post bigint, n bigint")
				env.Exec("CREATE TABLE draft (id bigint PRIMARY KEY, likes bigint)")
				env.Exec(triggers[env.Database.Kind]...)
				startAndScan(env.WithJobName("posts").WithMappings(posts), "b")

				assertEventWaitsForPost(env)
			}, lateEvents())
		})
	}
}

func TestAnotherJobInsertsTheParentOnPostgres(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	updates := slowPosts("draft")
	updates.Write = flush.Update
	for name, posts := range map[string]flush.Mapping{
		"trigger of an update": updates,
		"uppercase name":       postsWithSQL("INSERT INTO DRAFT VALUES (:id + 1, :likes)"),
		"default schema":       postsWithSQL("INSERT INTO public.post SELECT :id WHERE :likes > 0"),
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.CreateChildren("event (post bigint, n bigint")
				env.Exec("CREATE TABLE draft (id bigint PRIMARY KEY, likes bigint)", "INSERT INTO draft VALUES (7, 0)",
					"CREATE FUNCTION add_post() RETURNS trigger LANGUAGE plpgsql "+
						"AS 'BEGIN INSERT INTO post VALUES (7); RETURN NEW; END'",
					"CREATE TRIGGER add_post AFTER INSERT OR UPDATE ON draft FOR EACH ROW EXECUTE FUNCTION add_post()")
				startAndScan(env.WithJobName("posts").WithMappings(posts), "b")

				assertEventWaitsForPost(env)
			}, lateEvents())
		})
	}
}

// The other job has stopped, so the orphan would wait forever if it counted as a parent job.
func TestLockedTableInAnotherSchemaDoesNotHoldUpOrphans(t *testing.T) {
	testcost.Long(t, "waits for all attempts")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.CreateChildren("event (post bigint, n bigint")
		env.Exec("CREATE SCHEMA history", "CREATE TABLE history.post (id bigserial, likes bigint)")
		env.WithJobName("posts").WithMappings(postsWithSQL("INSERT INTO history.post VALUES (:id, :likes)")).RunPass()
		env.HoldLocks("LOCK TABLE history.post")

		env.Do("RPUSH", "events", `{"post":7,"n":1}`)
		env.StartWorker("a", env.Sink, nil)

		awaitDropped(env, 1)
	}, lateEvents())
}

// A row that is inserted into a partition is a row of its partitioned table:
// https://www.postgresql.org/docs/current/ddl-partitioning.html
func TestParentIsWrittenToAPartition(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint) PARTITION BY RANGE (id)",
			"CREATE TABLE post_1 PARTITION OF post FOR VALUES FROM (0) TO (100)",
			"CREATE TABLE event (post bigint REFERENCES post, n bigint)")

		assertEventWaitsForPost(env)
	}, slowPosts("post_1"), lateEvents())
}

// Simple views are updatable: https://www.postgresql.org/docs/current/sql-createview.html#SQL-CREATEVIEW-UPDATABLE-VIEWS
func TestUpdateWaitsForAnInsertThroughAView(t *testing.T) {
	testcost.Long(t, "waits for a second attempt")
	t.Parallel()
	views := flush.Mapping{
		Keys: "views", Each: &flush.Each{Name: "{id}"}, Take: true,
		Table: "post", Write: flush.Update, NoRow: flush.NoRowDrop,
		Key: flushtest.Columns("id int64"), Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}
	flushtest.ForDatabases(t, []string{"PostgreSQL", "SQLite"}, func(t *testing.T, env *flushtest.Env) {
		env.Exec("CREATE TABLE post (id bigint PRIMARY KEY, likes bigint, views bigint DEFAULT 0)",
			"CREATE VIEW published AS SELECT id, likes FROM post")
		if env.Database.Kind == sqlfence.SQLite {
			env.Exec("CREATE TRIGGER publish INSTEAD OF INSERT ON published BEGIN INSERT INTO post (id) VALUES (NEW.id); END")
		}
		startAndScan(env, "a")

		env.Do("HSET", "post:7", "likes", 1)
		env.Do("HSET", "views", 7, 5)

		env.WaitForRows("SELECT id, views FROM post", "7 5")
	}, postsWithSQL("INSERT INTO published VALUES (:id, :likes)"), views)
}
