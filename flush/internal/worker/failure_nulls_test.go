package worker_test

import (
	"context"
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// newAuditEnv queues entries numbered from 1, and leaves out the actor where the Lua condition lacksActor holds.
func newAuditEnv(t *testing.T, database storetest.Database, entries int, lacksActor string) *flushtest.Env {
	t.Helper()
	env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t), flush.Mapping{
		Keys: "audit", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Oldest: flush.Left}, Take: true,
		Table: "audit", Write: flush.Insert, Columns: flushtest.Columns("n int64", "actor text"),
	})
	env.Exec("DROP TABLE IF EXISTS audit", "CREATE TABLE audit (n BIGINT, actor VARCHAR(20) NOT NULL)")
	env.Do("EVAL", `for n = 1, ARGV[1] do
		redis.call('RPUSH', 'audit', cjson.encode({n = n, [`+lacksActor+` and 'actor_id' or 'actor'] = 'ann'}))
	end`, 0, entries)
	return env
}

func TestEntriesWithTheSameNullAreParkedTogether(t *testing.T) {
	t.Parallel()
	const invalid = 1000
	for name, tc := range map[string]struct {
		entries    int
		lacksActor string
	}{
		"before a valid entry":  {entries: invalid + 1, lacksActor: "n <= 1000"},
		"between valid entries": {entries: 2 * invalid, lacksActor: "n % 2 == 0"},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
				env := newAuditEnv(t, database, tc.entries, tc.lacksActor)
				transactions := 0
				session := env.Begin(env.NewEngine(env.Conn, func(cfg *flush.Config) {
					cfg.MaxParked = 1
					cfg.Trace.Transaction = func(flush.TransactionTrace) { transactions++ }
				}))

				env.PassUntilIdle(session)

				env.AssertRows("SELECT count(*) FROM audit", fmt.Sprint(tc.entries-invalid))
				env.AssertRows("SELECT count(*) FROM lockkeeper_parked GROUP BY reason", fmt.Sprint(invalid))
				assert.Less(t, transactions, 100, "transactions")
			})
		})
	}
}

func TestWritableEntriesAreNotParkedWithARejectedNull(t *testing.T) {
	t.Parallel()
	const keyed = "id INTEGER PRIMARY KEY, user_id INT NOT NULL"
	for name, tc := range map[string]struct {
		table   string
		write   flush.Write
		key     []flush.Column
		columns []flush.Column
		entries []any // after one without a user
	}{
		"an insert ignores an existing row": {
			table: keyed, write: flush.Insert, key: flushtest.Columns("id int64"), columns: flushtest.Columns("user_id int64"),
			entries: []any{`{"id":1,"user_id":5}`, `{"id":1}`, `{"id":1}`},
		},
		"a later entry supplies the value": {
			table: keyed, write: flush.Upsert, key: flushtest.Columns("id int64"), columns: flushtest.Columns("user_id int64"),
			entries: []any{`{"id":1,"user_id":4}`, `{"id":1,"user_id":null}`, `{"id":1,"user_id":5}`},
		},
		// SQLite assigns a rowid in place of NULL: https://www.sqlite.org/autoinc.html
		"the error is about another column": {
			table: "id INTEGER NOT NULL PRIMARY KEY, user_id INT NOT NULL", write: flush.Insert,
			columns: flushtest.Columns("id int64", "user_id int64", "n int64"), entries: []any{`{"user_id":5}`},
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
				Keys: "audit", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Oldest: flush.Left}, Take: true,
				Table: "audit", Write: tc.write, Key: tc.key, Columns: tc.columns,
			})
			env.Exec("DROP TABLE IF EXISTS audit", "CREATE TABLE audit ("+tc.table+", n INT)")
			first := `{"id":9}`
			if tc.key == nil {
				first = `{"n":9}`
			}
			env.Do(append([]any{"RPUSH", "audit", first}, tc.entries...)...)

			env.PassUntilIdle(env.NewSession())

			env.AssertRows("SELECT id, user_id FROM audit", "1 5")
			env.AssertRows("SELECT value FROM lockkeeper_parked", first)
		})
	}
}

// PostgreSQL checks constraints after BEFORE triggers: https://www.postgresql.org/docs/current/trigger-definition.html
func TestNullThatATriggerFillsIsWritten(t *testing.T) {
	t.Parallel()
	env := newAuditEnv(t, storetest.NewDatabase(t, "PostgreSQL"), 4, "true")
	env.Exec(`CREATE FUNCTION fill() RETURNS trigger LANGUAGE plpgsql AS
		$$ BEGIN IF NEW.n % 2 = 0 THEN NEW.actor = 'system'; END IF; RETURN NEW; END $$`,
		"CREATE TRIGGER fill BEFORE INSERT ON audit FOR EACH ROW EXECUTE FUNCTION fill()")

	env.PassUntilIdle(env.Begin(env.NewEngine(env.Conn, nil)))

	env.AssertRows("SELECT n FROM audit ORDER BY n", "2;4")
}

// A fillingSink supplies the actor of every second entry.
type fillingSink struct{ *flush.SQL }

type fillingTerm struct{ flush.Term }

func (s fillingSink) Claim(ctx context.Context, job string, holder sqlfence.Holder) (flush.Term, error) {
	term, err := s.SQL.Claim(ctx, job, holder)
	return fillingTerm{term}, err
}

func (t fillingTerm) Write(ctx context.Context, number int64, rows []flush.Row) error {
	for i, row := range rows {
		if n := row.Values[0].(int64); n%2 == 0 {
			rows[i].Values = []any{n, "system"}
		}
	}
	return t.Term.Write(ctx, number, rows)
}

func TestNullThatACustomSinkFillsIsWritten(t *testing.T) {
	t.Parallel()
	env := newAuditEnv(t, storetest.NewDatabase(t, "SQLite"), 4, "true")
	engine, err := flush.New(env.Conn, fillingSink{env.Sink}, env.Config)
	require.NoError(t, err)

	env.PassUntilIdle(env.Begin(engine))

	env.AssertRows("SELECT n FROM audit ORDER BY n", "2;4")
}
