package sink_test

import (
	"crypto/rand"
	"database/sql"
	"errors"
	"net/url"
	"strings"
	"sync"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestPrintedMigrationMatchesAppliedSchema(t *testing.T) {
	t.Parallel()
	other := flushtest.Players()
	other.Keys, other.Table = "x:{id}", "elsewhere"
	other.Create = false
	other.Absent = flush.AbsentNull
	env := flushtest.NewEnv(t, flushtest.StartMiniredis(t), flushtest.Players(), other)
	printed := storetest.OpenFile(t, storetest.NewFile(t))

	storetest.Exec(t, printed, env.Sink.Migration())
	applied := env.Database.Schema(t, env.DB)
	assert.Equal(t, env.Database.Schema(t, printed), applied)
	assert.Contains(t, applied, "player")
	assert.NotContains(t, applied, "elsewhere")

	assert.NoError(t, env.Sink.Migrate(t.Context()))
	err := env.Sink.CheckTables(t.Context())
	assert.ErrorContains(t, err, "elsewhere", "without the table that Migrate does not create")
}

func TestConcurrentMigrationsSucceed(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		var migrations sync.WaitGroup
		for range 8 {
			migrations.Go(func() {
				assert.NoError(t, env.NewSink(env.Database.Open(t)).Migrate(t.Context()))
			})
			_, _ = env.DB.Exec("DROP TABLE IF EXISTS player") // another process may create it at the same time
		}
		migrations.Wait()

		assert.NoError(t, errors.Join(env.Sink.Migrate(t.Context()), env.Sink.CheckTables(t.Context())))
	})
}

// A table that Lockkeeper creates rejects values of other types. It is not STRICT, because
// only SQLite since 3.37 has such tables (https://www.sqlite.org/releaselog/3_37_2.html).
func TestCreatedSQLiteTableEnforcesTypes(t *testing.T) {
	database := storetest.NewDatabase(t, "SQLite")
	m := flush.Mapping{
		Keys: "a:{id}", Table: "a", Create: true, Key: []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{
			{Name: "t", Type: flush.Text}, {Name: "b", Type: flush.Bytes},
			{Name: "r", Type: flush.Float64}, {Name: "i", Type: flush.Int64},
		},
	}
	env := flushtest.NewEnvOn(t, database, flushtest.StartMiniredis(t), m)
	assert.NotContains(t, database.Schema(t, env.DB), "STRICT")

	for values, accepted := range map[string]bool{
		"1, 'x', x'61', 1.5, 9223372036854775807": true,
		"2, NULL, NULL, NULL, NULL":               true,
		"3, '', x'', 1, -1":                       true,
		"4, 5, x'', '1', '7'":                     true, // numbers are converted, as in a STRICT table
		"x'61', 'x', x'61', 1.5, 1":               false,
		"11, x'61', x'61', 1.5, 1":                false,
		"12, 'x', 'y', 1.5, 1":                    false,
		"13, 'x', 5, 1.5, 1":                      false,
		"14, 'x', x'61', 'y', 1":                  false,
		"15, 'x', x'61', x'61', 1":                false,
		"16, 'x', x'61', 1.5, 'y'":                false,
		"17, 'x', x'61', 1.5, 1.5":                false,
		"18, 'x', x'61', 1.5, x'61'":              false,
		"19, 'x', x'61', 1.5, 1e300":              false,
	} {
		_, err := env.DB.ExecContext(t.Context(), "INSERT INTO a VALUES ("+values+", 0)")
		assert.Equal(t, err == nil, accepted, values, err)
	}
}

// pg_restore adds the keys after all rows: https://www.postgresql.org/docs/current/app-pgdump.html, --section.
func TestMigrateDetectsMissingPrimaryKey(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.RunPass()
		for _, table := range []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"} {
			env.Exec("CREATE TABLE dump AS SELECT * FROM "+table, "DROP TABLE "+table, "ALTER TABLE dump RENAME TO "+table)
			if table == "lockkeeper_fence" && !env.Database.IsMySQL() {
				env.Do("HDEL", env.Keys().Control, "commit") // so the worker has to make sure that there is a checkpoint
				_, err := env.NewEngine(env.Conn, nil).Begin(t.Context(), storetest.NewHolder(2))
				assert.ErrorContains(t, err, "has no primary key")
			}

			err := env.Sink.Migrate(t.Context())
			require.ErrorContains(t, err, "and run ", table)
			_, remedy, _ := strings.Cut(err.Error(), "and run ")
			env.Exec(remedy)
			env.RequireNoError(env.Sink.Migrate(t.Context()))
		}
	}, flushtest.LogQueue())
}

// PostgreSQL 15 no longer lets every user create tables in the public schema: see "Migration to Version 15" in its
// release notes.
func TestMigrateSuggestsGrantThatWorks(t *testing.T) {
	t.Parallel()
	inSchema := flushtest.Players()
	inSchema.Table = "Game.player"
	queue := flush.Mapping{
		Keys: "lines", Source: flush.Lists, Take: true, Table: "log", Create: true,
		Columns: []flush.Column{{Name: "line", Type: flush.Text}},
	}

	for _, tt := range []struct {
		name     string
		mapping  flush.Mapping
		hasFence bool
		want     string
	}{
		{name: "empty database", mapping: queue, want: "GRANT CREATE ON SCHEMA public TO "},
		{name: "first take mapping", mapping: queue, hasFence: true, want: "GRANT CREATE ON SCHEMA public TO "},
		{name: "another schema", mapping: inSchema, hasFence: true, want: `GRANT USAGE, CREATE ON SCHEMA "Game" TO `},
	} {
		t.Run(tt.name, func(t *testing.T) {
			admin, sink := openAsOrdinaryUser(t, tt.mapping)
			storetest.Exec(t, admin, `CREATE SCHEMA "Game"`)
			if tt.hasFence {
				createFence, _, _ := strings.Cut(sink.Migration(), ";")
				storetest.Exec(t, admin, createFence+"; GRANT ALL ON lockkeeper_fence TO PUBLIC")
			}

			err := sink.Migrate(t.Context())

			require.ErrorContains(t, err, tt.want)
			lines := strings.Split(err.Error(), "\n")
			storetest.Exec(t, admin, lines[len(lines)-1])
			assert.NoError(t, sink.Migrate(t.Context()))
		})
	}
}

func TestMigrateAsksForAccessToExistingTables(t *testing.T) {
	t.Parallel()
	admin, sink := openAsOrdinaryUser(t, flushtest.Players())
	storetest.Exec(t, admin, sink.Migration())

	err := sink.Migrate(t.Context())

	require.ErrorContains(t, err, "SELECT, INSERT and UPDATE on lockkeeper_fence")
	assert.NotContains(t, err.Error(), "GRANT CREATE")
}

// openAsOrdinaryUser returns a sink for a new PostgreSQL database, in which its user has no privileges.
func openAsOrdinaryUser(t *testing.T, mapping flush.Mapping) (admin *sql.DB, sink *flush.SQL) {
	t.Helper()
	database := storetest.NewDatabase(t, "PostgreSQL")
	admin = database.Open(t)
	role := "app-" + rand.Text() // needs quoting
	storetest.Exec(t, admin, `CREATE ROLE "`+role+`" LOGIN`)
	storetest.Exec(t, admin, "REVOKE CREATE ON SCHEMA public FROM PUBLIC") // for older servers

	u, err := url.Parse(database.URL)
	require.NoError(t, err)
	u.User = url.User(role)
	db := storetest.Database{Kind: database.Kind, URL: u.String()}.Open(t)
	sink, err = flush.NewSQL(db, database.Kind, []flush.Mapping{mapping})
	require.NoError(t, err)
	return admin, sink
}
