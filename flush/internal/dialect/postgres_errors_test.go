package dialect_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestBlockingTriggerIsToldFromARejectedRow(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE t (n int) PARTITION BY LIST (n)", "CREATE TABLE part PARTITION OF t DEFAULT",
		"CREATE TABLE u (n int PRIMARY KEY)", "INSERT INTO u VALUES (1)", "CREATE SCHEMA ops")
	const write = "WITH added AS (INSERT INTO t VALUES (1)) INSERT INTO u VALUES (1) ON CONFLICT (n) DO UPDATE SET n = 1"

	for _, c := range []struct {
		name, trigger, condition string
		blocks                   bool
	}{
		{"every row", "BEFORE INSERT OR UPDATE ON u FOR EACH ROW", "true", true},
		{"every statement", "BEFORE INSERT OR UPDATE OR DELETE ON t", "true", true},
		{"after every row", "AFTER INSERT OR UPDATE ON u FOR EACH ROW", "true", true},
		{"returns OLD for a delete", "BEFORE INSERT OR DELETE ON u FOR EACH ROW", "TG_OP = 'DELETE' THEN RETURN OLD; ELSIF true", true},
		{"logs the row", "BEFORE INSERT ON u FOR EACH ROW", "false THEN RAISE LOG '% %', TG_OP, NEW; ELSIF true", true},
		{"comment", "BEFORE INSERT ON u FOR EACH ROW", "true -- no new rows\n", true},
		{"transition table", "AFTER INSERT ON t REFERENCING NEW TABLE AS added", "EXISTS (SELECT FROM added)", false},
		{"reads the row", "BEFORE INSERT ON u FOR EACH ROW", "NEW.n = 1", false},
		{"WHEN clause", "BEFORE INSERT ON u FOR EACH ROW WHEN (NEW.n = 1)", "true", false},
		{"append-only table", "BEFORE UPDATE ON u FOR EACH ROW", "true", false},
		{"tests the operation", "BEFORE INSERT OR UPDATE ON u FOR EACH ROW", "TG_OP = 'UPDATE'", false},
		{"reads the result", "AFTER INSERT ON t", "EXISTS (SELECT FROM t WHERE n = 1)", false},
		{"one partition", "BEFORE INSERT ON part FOR EACH ROW", "true", false},
	} {
		db.exec("CREATE FUNCTION ops.guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF "+c.condition+
			" THEN RAISE 'closed' USING ERRCODE = '55000'; END IF; RETURN coalesce(NEW, OLD); END $$",
			"CREATE TRIGGER guard "+c.trigger+" EXECUTE FUNCTION ops.guard()")
		_, rejection := db.pool.ExecContext(t.Context(), write)
		if rejection == nil {
			t.Fatalf("%s: got no error, want the trigger to reject the write", c.name)
		}
		if err := db.CheckBlockingTrigger(t.Context(), db.pool, rejection); (err != nil) != c.blocks {
			t.Errorf("%s: got %v for %v, want a blocking trigger: %t", c.name, err, rejection, c.blocks)
		}
		db.exec("DROP FUNCTION ops.guard CASCADE")
	}
}
