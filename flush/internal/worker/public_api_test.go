package worker_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// exposedTables counts the tables that a role of the public API can read.
const exposedTables = `SELECT count(*) FROM pg_class WHERE relkind = 'r' AND relnamespace = 'public'::regnamespace
	AND (has_any_column_privilege('anon', oid, 'SELECT') OR has_any_column_privilege('authenticated', oid, 'SELECT'))`

// Supabase grants the tables in the schema public to two roles: https://supabase.com/docs/guides/api/securing-your-api
// Roles belong to the whole server, so the cases share them.
func TestOwnTablesAreHiddenFromAPublicAPI(t *testing.T) {
	t.Parallel()
	newEnv := func(t *testing.T) *flushtest.Env {
		m := flushtest.ViewIncrements("views:{id}")
		env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "PostgreSQL"), flushtest.StartRedis(t), m).CreatePosts()
		env.Exec(`DO $$ BEGIN CREATE ROLE anon; CREATE ROLE authenticated; EXCEPTION WHEN duplicate_object THEN END $$`,
			"GRANT ALL ON post, lockkeeper_taken, lockkeeper_parked TO anon, authenticated",
			"GRANT SELECT (owner) ON lockkeeper_fence TO anon")
		env.AssertRows(exposedTables, "4")
		return env
	}
	flushOneView := func(env *flushtest.Env) *flushtest.Worker {
		worker := env.StartWorker("a", env.Sink, nil)
		env.Do("INCR", "views:1")
		env.WaitForRows("SELECT views FROM post WHERE id = 1", "101")
		return worker
	}

	t.Run("migration during a dump", func(t *testing.T) {
		env := newEnv(t)
		env.HoldLocks("LOCK lockkeeper_fence, lockkeeper_taken, lockkeeper_parked IN ACCESS SHARE MODE")

		require.NoError(t, env.Sink.Migrate(t.Context()))

		env.AssertRows(exposedTables, "1")
	})

	t.Run("worker that owns the tables", func(t *testing.T) {
		env := newEnv(t)

		flushOneView(env).WaitForLog("REVOKE ALL ON lockkeeper_parked")

		env.AssertRows(exposedTables, "1")
	})

	t.Run("worker with another role", func(t *testing.T) {
		env := newEnv(t)
		useRole(t, env)

		assert.False(t, flushOneView(env).Log.Contains("public API"), "only an owner can revoke")

		env.AssertRows(exposedTables, "4")
	})

	for name, tt := range map[string]struct{ sessionRole, switchRole string }{
		"role for the transaction":   {sessionRole: "none", switchRole: "SELECT set_config('role', 'authenticated', true)"},
		"role for the session":       {sessionRole: "none", switchRole: "SELECT set_config('role', 'authenticated', false)"},
		"pool that has set its role": {sessionRole: "flusher", switchRole: "SELECT set_config('role', 'authenticated', true)"},
	} {
		t.Run("another job has revoked the "+name, func(t *testing.T) {
			env := newEnv(t)
			require.NoError(t, env.Sink.Migrate(t.Context()))
			env.Exec(`DO $$ BEGIN CREATE ROLE flusher; EXCEPTION WHEN duplicate_object THEN END $$`,
				"GRANT ALL ON ALL TABLES IN SCHEMA public TO flusher")
			env.EditMappings(flush.Mapping{
				Name: "views", Keys: "views:{id}", Source: flush.Strings, Take: true,
				Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "value", Type: flush.Int64}},
				NoRow:  flush.NoRowDrop,
				SQL:    []string{tt.switchRole, "UPDATE post SET views = views + :value WHERE id = :id"},
			})
			env.DB.SetMaxOpenConns(1) // SET ROLE applies to one connection
			env.Exec("SET ROLE " + tt.sessionRole)
			env.Do("INCR", "views:1")

			env.RunPass()

			env.AssertRows("SELECT views, current_setting('role') FROM post WHERE id = 1", "101 "+tt.sessionRole)
			env.AssertRows(exposedTables, "1")
		})
	}

	t.Run("sql that switches to authenticated", func(t *testing.T) {
		env := newEnv(t)
		env.Exec("CREATE FUNCTION sign_in() RETURNS void LANGUAGE plpgsql AS $$BEGIN SET LOCAL ROLE authenticated; END$$",
			"GRANT ALL ON lockkeeper_fence TO authenticated")
		env.EditMappings(flush.Mapping{
			Name: "views", Keys: "views:{id}", Source: flush.Strings, Take: true,
			Values: []flush.Column{{Name: "id", Type: flush.Int64}, {Name: "value", Type: flush.Int64}},
			SQL:    []string{"SELECT sign_in()", "UPDATE post SET views = views + :value WHERE id = :id"},
		})

		flushOneView(env)

		env.AssertRows("SELECT count(*) FROM pg_class WHERE relname LIKE 'lockkeeper%' AND relacl::text LIKE '%anon%'", "0")
	})

	t.Run("new table for sql that switches to authenticated", func(t *testing.T) {
		env := newEnv(t)
		env.Exec("DROP TABLE lockkeeper_fence", "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated")

		env.EditMappings(flush.Mapping{
			Name: "views", Keys: "views:{id}", Source: flush.Strings, Take: true,
			Values: []flush.Column{{Name: "id", Type: flush.Int64}},
			SQL:    []string{"SELECT set_config('role', 'authenticated', true)", "UPDATE post SET views = 0 WHERE id = :id"},
		})
		require.NoError(t, env.Sink.Migrate(t.Context()))

		env.AssertRows(`SELECT rolname::text FROM pg_roles
			WHERE rolname IN ('anon', 'authenticated') AND has_table_privilege(oid, 'lockkeeper_fence', 'UPDATE')`, "authenticated")
	})

	// The trigger stands in for another worker, whose concurrent REVOKE makes the first one fail.
	t.Run("first revoke fails", func(t *testing.T) {
		env := newEnv(t)
		env.Exec("CREATE SEQUENCE revokes",
			`CREATE FUNCTION fail_once() RETURNS event_trigger LANGUAGE plpgsql AS
				$$BEGIN IF nextval('revokes') = 1 THEN RAISE 'tuple concurrently updated'; END IF; END$$`,
			"CREATE EVENT TRIGGER fail_once ON ddl_command_start WHEN TAG IN ('REVOKE') EXECUTE FUNCTION fail_once()")

		worker := flushOneView(env)

		assert.False(t, worker.Log.Contains("a public API has access"))
		env.AssertRows(exposedTables, "1")
	})

	t.Run("uncommitted grant", func(t *testing.T) {
		env := newEnv(t)
		env.HoldLocks("GRANT TRIGGER ON lockkeeper_parked TO PUBLIC")

		require.NoError(t, env.Sink.Migrate(t.Context()))
		flushOneView(env).WaitForLog("run this SQL as their owner")
	})
}
