package sink_test

import (
	"net/url"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	ladderColumns = "id BIGINT, who VARCHAR(20), score DECIMAL(8,2), lockkeeper_version BIGINT NOT NULL DEFAULT 0"
	ladderTable   = "CREATE TABLE ladder (" + ladderColumns + ", PRIMARY KEY (id, who))"
	selectLadder  = "SELECT id, who, round(score) FROM ladder ORDER BY id, who"
)

// newLadder runs statements, and maps the sorted sets ladder:{id} to the table that they create.
func newLadder(t *testing.T, server string, statements ...string) *flushtest.Env {
	t.Helper()
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, server), flushtest.StartMiniredis(t), flush.Mapping{
		Keys: "ladder:{id}", Source: flush.SortedSets, Table: "ladder",
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "who", Field: "member", Type: flush.Text}, {Name: "score", Type: flush.Float64}},
	})
	env.Exec(statements...)
	return env
}

// ladderTrigger returns a BEFORE trigger of PostgreSQL. If it returns NULL, the row is skipped without an error
// (https://postgresql.org/message-id/45DE9FCD.6030306%40archonet.com).
func ladderTrigger(event, body string) string {
	return "CREATE FUNCTION f() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN " + body +
		"; RETURN coalesce(NEW, OLD); END $$;" +
		"CREATE TRIGGER g BEFORE " + event + " ON ladder FOR EACH ROW EXECUTE FUNCTION f()"
}

// withAndWithoutVersion runs f with "", and in a full run also with the statement that drops the ladder's version.
func withAndWithoutVersion(t *testing.T, name string, f func(t *testing.T, alter string)) {
	t.Run(name, func(t *testing.T) { f(t, "") })
	if !testing.Short() {
		t.Run(name+" without a version", func(t *testing.T) { f(t, "ALTER TABLE ladder DROP COLUMN lockkeeper_version") })
	}
}

// A trigger that skips unchanged rows, normalizes values or routes rows loses no row and parks no key.
func TestHarmlessTriggers(t *testing.T) {
	t.Parallel()
	const (
		skip    = "IF NEW.score = OLD.score THEN RETURN NULL; END IF"
		restore = "CREATE TRIGGER g BEFORE UPDATE ON ladder FOR EACH ROW " +
			"IF NEW.score = OLD.score THEN SET NEW.lockkeeper_version = OLD.lockkeeper_version; END IF"
		child = "CREATE TABLE child () INHERITS (ladder);"
	)
	for _, c := range []struct{ name, server, trigger string }{
		{name: "skips", server: "PostgreSQL", trigger: ladderTrigger("UPDATE", skip)},
		{
			name: "skips another spelling", server: "PostgreSQL",
			trigger: "CREATE EXTENSION citext; ALTER TABLE ladder ALTER who TYPE citext; " +
				"INSERT INTO ladder VALUES (1, 'B', 2);" + ladderTrigger("UPDATE", skip),
		},
		{
			name: "returns the old row", server: "PostgreSQL",
			trigger: ladderTrigger("UPDATE", "IF NEW.score = OLD.score THEN RETURN OLD; END IF"),
		},
		{
			name: "normalizes", server: "PostgreSQL",
			trigger: ladderTrigger("INSERT OR UPDATE", "NEW.score = round(NEW.score); NEW.who = upper(NEW.who)"),
		},
		{
			name: "normalizes and skips", server: "PostgreSQL",
			trigger: ladderTrigger("INSERT OR UPDATE", "NEW.who = upper(NEW.who); IF TG_OP = 'UPDATE' THEN "+skip+"; END IF"),
		},
		{
			name: "routes", server: "PostgreSQL",
			trigger: child + ladderTrigger("INSERT", "INSERT INTO child VALUES (NEW.*); RETURN NULL"),
		},
		{
			name: "skips", server: "SQLite",
			trigger: "CREATE TRIGGER g BEFORE UPDATE ON ladder WHEN NEW.score = OLD.score BEGIN SELECT RAISE(IGNORE); END",
		},
		{name: "a row without an element", server: "SQLite", trigger: "INSERT INTO ladder VALUES (1, NULL, 1, 0)"},
		{name: "skips", server: "MariaDB", trigger: restore},
		{name: "skips", server: "MySQL", trigger: restore},
		{
			name: "normalizes", server: "MariaDB",
			trigger: "CREATE TRIGGER g BEFORE UPDATE ON ladder FOR EACH ROW " +
				"IF NEW.score <> OLD.score THEN SET NEW.score = round(NEW.score); END IF",
		},
	} {
		withAndWithoutVersion(t, c.server+" "+c.name, func(t *testing.T, alter string) {
			needsVersion := c.trigger == restore || c.name == "routes" || c.name == "a row without an element"
			if alter != "" && (needsVersion) { // only the version finds these rows
				return
			}
			env := newLadder(t, c.server, ladderTable, c.trigger, alter)

			env.DoMarked("ladder:1", "ZADD", "1", "a", "2.123", "b", "3", "c")
			env.RunPass()
			env.DoMarked("ladder:1", "ZADD", "9.1", "a", "4", "d")
			env.RunPass()
			env.DoMarked("ladder:1", "ZREM", "c")
			env.RunPass()

			env.AssertRows("SELECT lower(who), round(score) FROM ladder ORDER BY 1", "a 9;b 2;d 4")
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

// If a trigger normalizes a member and also keeps its best score, the member's row must not be deleted as surplus.
func TestNormalizedMemberKeepsItsRow(t *testing.T) {
	t.Parallel()
	for _, keep := range []string{"NULL", "OLD"} {
		t.Run("RETURN "+keep, func(t *testing.T) {
			env := newLadder(t, "PostgreSQL", ladderTable, ladderTrigger("INSERT OR UPDATE",
				"NEW.who = upper(NEW.who); IF TG_OP = 'UPDATE' AND NEW.score < OLD.score THEN RETURN "+keep+"; END IF"), "")
			env.DoMarked("ladder:1", "ZADD", "9", "a", "2", "b")
			env.RunPass()

			env.DoMarked("ladder:1", "ZADD", "1", "a")
			env.DoMarked("ladder:1", "ZREM", "b")
			env.RunPass()

			env.AssertRows("SELECT who, round(score) FROM ladder", "A 9")
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

// Whatever a trigger or rule does with a change, the change counts as written.
func TestTriggersHaveTheLastWord(t *testing.T) {
	t.Parallel()
	const restore = "CREATE TRIGGER g BEFORE UPDATE ON ladder FOR EACH ROW " +
		"IF OLD.id = 1 THEN SET NEW.score = OLD.score; END IF"
	ignore := func(event, row string) string {
		return "CREATE TRIGGER g BEFORE " + event + " ON ladder WHEN " + row + ".id = 1 BEGIN SELECT RAISE(IGNORE); END"
	}
	const softDelete = "UPDATE ladder SET score = 0 WHERE id = OLD.id AND who = OLD.who"
	for _, c := range []struct{ server, trigger, command, rows string }{
		{
			server: "PostgreSQL", trigger: ladderTrigger("UPDATE", "IF OLD.id = 1 THEN RETURN NULL; END IF"),
			command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2",
		},
		{
			server: "PostgreSQL", trigger: ladderTrigger("UPDATE", "IF OLD.id = 1 THEN RETURN OLD; END IF"),
			command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2",
		},
		{
			server:  "PostgreSQL",
			trigger: ladderTrigger("UPDATE", "IF OLD.id = 1 THEN NEW.score := OLD.score; END IF"),
			command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2",
		},
		{
			server: "PostgreSQL", trigger: ladderTrigger("INSERT", "IF NEW.id = 1 THEN RETURN NULL; END IF"),
			command: "ZADD 3 c", rows: "1 a 1;1 b 2;2 a 1;2 b 2;2 c 3",
		},
		{
			server: "PostgreSQL", trigger: ladderTrigger("DELETE", "IF OLD.id = 1 THEN RETURN NULL; END IF"),
			command: "ZREM a", rows: "1 a 1;1 b 2;2 b 2",
		},
		{
			server:  "PostgreSQL",
			trigger: "CREATE RULE r AS ON DELETE TO ladder WHERE OLD.id = 1 DO INSTEAD UPDATE ladder SET score = 0 WHERE id = 1",
			command: "DEL", rows: "1 a 0;1 b 0",
		},
		{
			server: "PostgreSQL", trigger: ladderTrigger("DELETE", softDelete+"; RETURN NULL"), command: "ZREM a",
			rows: "1 a 0;1 b 2;2 a 0;2 b 2",
		},
		{
			server:  "SQLite",
			trigger: "CREATE TRIGGER g BEFORE DELETE ON ladder BEGIN " + softDelete + "; SELECT RAISE(IGNORE); END",
			command: "DEL", rows: "1 a 0;1 b 0;2 a 0;2 b 0",
		},
		{
			server:  "MariaDB",
			trigger: "CREATE TRIGGER g BEFORE UPDATE ON ladder FOR EACH ROW SET NEW.score = greatest(NEW.score, OLD.score)",
			command: "ZADD 0 a 7 b", rows: "1 a 1;1 b 7;2 a 1;2 b 7",
		},
		{server: "SQLite", trigger: ignore("UPDATE", "OLD"), command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2"},
		{server: "SQLite", trigger: ignore("INSERT", "NEW"), command: "ZADD 3 c", rows: "1 a 1;1 b 2;2 a 1;2 b 2;2 c 3"},
		{server: "SQLite", trigger: ignore("DELETE", "OLD"), command: "DEL", rows: "1 a 1;1 b 2"},
		{server: "MariaDB", trigger: restore, command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2"},
		{server: "MySQL", trigger: restore, command: "ZADD 5 a", rows: "1 a 1;1 b 2;2 a 5;2 b 2"},
	} {
		withAndWithoutVersion(t, c.server+" "+c.command, func(t *testing.T, alter string) {
			insert := "INSERT INTO ladder VALUES (1, 'a', 1, 0), (1, 'b', 2, 0), (2, 'a', 1, 0), (2, 'b', 2, 0)"
			env := newLadder(t, c.server, ladderTable, insert, alter, c.trigger)
			for _, key := range []string{"ladder:1", "ladder:2"} {
				env.Do("ZADD", key, 1, "a", 2, "b")
				if words := strings.Fields(c.command); c.command == "DEL" {
					env.DeleteMarked(key)
				} else {
					env.DoMarked(key, words[0], words[1:]...)
				}
			}

			env.RunPass()
			env.AssertRows(selectLadder, c.rows)
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

// PostgreSQL uses the same error code for a row-level security violation and for a missing privilege.
func TestRowPolicies(t *testing.T) {
	insert := "INSERT INTO ladder VALUES (3, 'a', 200, 0), (4, 'a', 1, 0), (5, 'a', 1, 0), (6, 'a', 1, 0)"
	env := newLadder(t, "PostgreSQL", ladderTable, insert,
		ladderTrigger("DELETE", "UPDATE ladder SET score = 0 WHERE id = 5; RETURN NULL")) // the policy keeps 4, and the trigger 5 and 6
	u, _ := url.Parse(env.Database.URL)
	role := "tenant_" + u.Path[1:]
	env.Exec("CREATE ROLE "+role+" LOGIN", "GRANT ALL ON ladder, lockkeeper_fence TO "+role,
		"ALTER TABLE ladder ENABLE ROW LEVEL SECURITY",
		"CREATE POLICY low ON ladder USING (score < 100)",
		"CREATE POLICY keep ON ladder AS RESTRICTIVE FOR DELETE USING (id <> 4 AND score > 0)")
	u.User = url.User(role)
	env.Sink = env.NewSink(storetest.Database{Kind: sqlfence.Postgres, URL: u.String()}.Open(t))

	env.DoMarked("ladder:1", "ZADD", "1", "a")
	env.DoMarked("ladder:2", "ZADD", "200", "a")
	env.DoMarked("ladder:3", "ZADD", "1", "a")
	env.DeleteMarked("ladder:4")
	env.DeleteMarked("ladder:5")
	env.DeleteMarked("ladder:6")

	env.RunPass()
	env.AssertRows(selectLadder, "1 a 1;3 a 200;4 a 1;5 a 0;6 a 1")
	env.AssertDirtyAndParked(0, 3)
	env.AssertParked("ladder:2", "row-level security")
	env.AssertParked("ladder:3", "row-level security")
	env.AssertParked("ladder:4", "was not deleted")

	env.Exec("REVOKE UPDATE ON ladder FROM " + role)
	env.DoMarked("ladder:1", "ZADD", "2", "a")
	assert.Equal(t, env.RunPass().Parked, 0)
	assert.Equal(t, env.Do("EXISTS", env.Keys().Held("ladder")), any(int64(1)), "the mapping must be paused")
}

func TestTriggerRevivesTheRowOfAKeyThatReturns(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	m.Absent = flush.AbsentNull
	flushtest.ForDatabases(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
		storetest.Exec(t, env.DB, "CREATE TABLE player (id bigint PRIMARY KEY, name text, score bigint, gone int DEFAULT 0)")
		triggers := `CREATE TRIGGER hide BEFORE DELETE ON player
				BEGIN UPDATE player SET gone = 1 WHERE id = OLD.id; SELECT RAISE(IGNORE); END;
			CREATE TRIGGER show AFTER UPDATE OF score ON player
				BEGIN UPDATE player SET gone = 0 WHERE id = OLD.id; END`
		if env.Database.Kind == sqlfence.Postgres {
			triggers = `CREATE FUNCTION hide() RETURNS trigger LANGUAGE plpgsql AS
				'BEGIN UPDATE player SET gone = 1 WHERE id = OLD.id; RETURN NULL; END';
				CREATE FUNCTION show() RETURNS trigger LANGUAGE plpgsql AS
				'BEGIN NEW.gone = 0; RETURN NEW; END';
				CREATE TRIGGER hide BEFORE DELETE ON player FOR EACH ROW EXECUTE FUNCTION hide();
				CREATE TRIGGER show BEFORE UPDATE OF score ON player FOR EACH ROW EXECUTE FUNCTION show()`
		}
		storetest.Exec(t, env.DB, triggers)

		for range 2 {
			env.SetMarked("player:1", "points", "1")
			env.RunPass()
			env.AssertRows("SELECT gone FROM player", "0")

			env.DeleteMarked("player:1")
			env.RunPass()
			env.AssertRows("SELECT gone FROM player", "1")
		}
	}, m)
}
