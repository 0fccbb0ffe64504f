package dialect_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestBlockingTriggerIsDistinguishedFromRejectedRow(t *testing.T) {
	db := openLive(t, storetest.NewDatabase(t, "PostgreSQL"))
	db.exec("CREATE TABLE t (n int) PARTITION BY LIST (n)", "CREATE TABLE part PARTITION OF t DEFAULT",
		"CREATE TABLE u (n int PRIMARY KEY)", "INSERT INTO u VALUES (1)", "CREATE SCHEMA ops")
	const write = "WITH added AS (INSERT INTO t VALUES (1)) INSERT INTO u VALUES (1) ON CONFLICT (n) DO UPDATE SET n = 1"

	for _, c := range []struct {
		name, trigger, condition string
		blocks                   bool
	}{
		{name: "every row", trigger: "BEFORE INSERT OR UPDATE ON u FOR EACH ROW", condition: "true", blocks: true},
		{name: "every statement", trigger: "BEFORE INSERT OR UPDATE OR DELETE ON t", condition: "true", blocks: true},
		{name: "after every row", trigger: "AFTER INSERT OR UPDATE ON u FOR EACH ROW", condition: "true", blocks: true},
		{
			name: "returns OLD for a delete", trigger: "BEFORE INSERT OR DELETE ON u FOR EACH ROW",
			condition: "TG_OP = 'DELETE' THEN RETURN OLD; ELSIF true", blocks: true,
		},
		{
			name: "logs the row", trigger: "BEFORE INSERT ON u FOR EACH ROW",
			condition: "false THEN RAISE LOG '% %', TG_OP, NEW; ELSIF true", blocks: true,
		},
		{name: "comment", trigger: "BEFORE INSERT ON u FOR EACH ROW", condition: "true -- no new rows\n", blocks: true},
		{
			name: "transition table", trigger: "AFTER INSERT ON t REFERENCING NEW TABLE AS added",
			condition: "EXISTS (SELECT FROM added)",
		},
		{name: "reads the row", trigger: "BEFORE INSERT ON u FOR EACH ROW", condition: "NEW.n = 1"},
		{name: "WHEN clause", trigger: "BEFORE INSERT ON u FOR EACH ROW WHEN (NEW.n = 1)", condition: "true"},
		{name: "append-only table", trigger: "BEFORE UPDATE ON u FOR EACH ROW", condition: "true"},
		{name: "tests the operation", trigger: "BEFORE INSERT OR UPDATE ON u FOR EACH ROW", condition: "TG_OP = 'UPDATE'"},
		{name: "reads the result", trigger: "AFTER INSERT ON t", condition: "EXISTS (SELECT FROM t WHERE n = 1)"},
		{name: "one partition", trigger: "BEFORE INSERT ON part FOR EACH ROW", condition: "true"},
	} {
		t.Run(c.name, func(t *testing.T) {
			db := db.withT(t)
			db.exec("CREATE FUNCTION ops.guard() RETURNS trigger LANGUAGE plpgsql AS $$ BEGIN IF "+c.condition+
				" THEN RAISE 'closed' USING ERRCODE = '55000'; END IF; RETURN coalesce(NEW, OLD); END $$",
				"CREATE TRIGGER guard "+c.trigger+" EXECUTE FUNCTION ops.guard()")
			defer db.exec("DROP FUNCTION ops.guard CASCADE")
			_, rejection := db.pool.ExecContext(t.Context(), write)
			require.Error(t, rejection, "the trigger must reject the write")

			err := db.CheckBlockingTrigger(t.Context(), db.pool, rejection)

			assert.Equal(t, err != nil, c.blocks, err, rejection)
		})
	}
}
