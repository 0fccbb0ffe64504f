package guard_test

import (
	"os"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func adoptDatabase(cfg *flush.Config) { cfg.AdoptDatabase = true }

func hasActiveWorker(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 }

func TestOtherDatabaseIsRejectedUnlessAdopted(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t))
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()

	other := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "SQLite"), env.Redis)
	other.Fence = env.Fence
	_, err := other.NewEngine(env.Conn, nil).Begin(t.Context(), storetest.NewHolder(2))
	assert.ErrorIs(t, err, flush.ErrOtherDatabase)

	// Its worker doesn't take part in the leader election either.
	wrong := other.StartWorker("wrong", other.Sink, nil)
	env.WaitForStatus("the worker reports the wrong database", func(s flush.Status) bool {
		return len(s.Members) == 1 && strings.Contains(s.Members[0].Trouble, flush.ErrOtherDatabase.Error())
	})
	assert.Equal(t, wrong.Terms.Load(), 0, "the worker must not be elected")
	wrong.Stop()

	adopting := other.NewEngine(env.Conn, adoptDatabase)
	other.RunPassWith(other.Begin(adopting))
	other.AssertRows(flushtest.SelectPlayers, "1 Ann -") // existing keys are written again

	_, err = env.NewEngine(env.Conn, nil).Begin(t.Context(), storetest.NewHolder(9))
	assert.ErrorIs(t, err, flush.ErrOtherDatabase, "the previous database")
}

// copyTo copies lockkeeper_fence to another database, and returns the same job on that database.
func copyTo(env *flushtest.Env, database storetest.Database) *flushtest.Env {
	env.T.Helper()
	copied := flushtest.NewEnvOn(env.T, database, env.Redis, env.Config.Mappings...)
	copied.Fence = env.Fence

	const selectClaims = "SELECT resource, fence, owner, epoch, claimed_at FROM lockkeeper_fence"
	for _, row := range flushtest.QueryLines(env.T, env.DB, selectClaims, "\n") {
		values := strings.Split(row, "\n")
		for i, v := range values {
			if hex, isBytes := strings.CutPrefix(v, "x"); isBytes && database.IsMySQL() {
				values[i] = "x'" + hex + "'"
			} else {
				values[i] = "'" + v + "'"
			}
		}
		copied.Exec("INSERT INTO lockkeeper_fence VALUES (" + strings.Join(values, ", ") + ")")
	}
	return copied
}

// assertOtherDatabase checks that a new worker rejects its database for the given reason.
func assertOtherDatabase(env *flushtest.Env, reason string) {
	env.T.Helper()
	holder := storetest.NewHolder(lockkeeper.Fence(env.Fence.Add(1)))
	_, err := env.NewEngine(env.Conn, nil).Begin(env.T.Context(), holder)
	assert.ErrorIs(env.T, err, flush.ErrOtherDatabase)
	assert.ErrorContains(env.T, err, reason)
}

func TestCopyIsNotTheJobsDatabase(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.RunPass()
		copied := copyTo(env, storetest.NewDatabase(t, env.Database.Kind.String()))
		env.SetMarked("player:1", "name", "Ann")

		assertOtherDatabase(copied, "a copy")
		_, err := copied.NewEngine(env.Conn, nil).Load(t.Context(), copied.Sink, flush.LoadOptions{})
		assert.ErrorIs(t, err, flush.ErrOtherDatabase, "a load from the copy")
		env.RunPass()

		copied.Begin(copied.NewEngine(env.Conn, adoptDatabase))
		assertOtherDatabase(env, "a copy")
		copied.RunPass()
		copied.AssertRows(flushtest.SelectPlayers, "1 Ann -")
	})
}

// On another server, a copy can have the same name and address as the original. Only missing writes reveal it.
func TestStandbyDetectsCopyOfDatabase(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "a second server")
	newServer := func() storetest.Database {
		return storetest.Database{Kind: sqlfence.Postgres, URL: sqltest.Start(t, sqltest.Postgres).NewDatabase(t)}
	}
	env := flushtest.NewEnvOn(t, newServer(), flushtest.StartRedis(t))
	active := env.StartWorker("production", env.Sink, nil)
	env.WaitForStatus("the worker is active", hasActiveWorker)

	copied := copyTo(env, newServer())
	staging := copied.StartWorker("staging", copied.Sink, func(cfg *flush.Config) { cfg.Label = "staging" })
	env.WaitForStatus("the standby says that it has a copy", func(s flush.Status) bool {
		return len(s.Members) == 2 && strings.Contains(s.Members[1].Trouble, "is a copy")
	})

	active.Stop()
	assertOtherDatabase(copied, "a copy")
	assert.Equal(t, staging.Terms.Load(), 0, "the copy's worker must not be elected")
	staging.Stop()
	env.RunPass()
}

func TestRestartedOrMovedDatabaseNeedsNoOperator(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		env := flushtest.NewEnv(t, flushtest.StartRedis(t))
		env.RunPass()

		env.RequireNoError(env.DB.Close())
		env.RequireNoError(os.Rename(env.File, env.File+".moved"))
		env.DB = storetest.OpenFile(t, env.File+".moved")
		env.Sink = env.NewSink(env.DB)

		env.RunPass()
	})

	t.Run("PostgreSQL", func(t *testing.T) {
		testcost.Long(t, "the restart of a server")
		server := sqltest.Start(t, sqltest.Postgres)
		database := storetest.Database{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}
		env := flushtest.NewEnvOn(t, database, flushtest.StartRedis(t))
		env.Sink.SetAddress("direct")
		env.RunPass()

		server.Kill()
		env.RequireNoError(server.Restart())
		env.Sink = env.NewSink(env.Database.Open(t))
		env.Sink.SetAddress("through a pooler")

		env.RunPass()
	})
}

func TestDroppedTablesAreNamed(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		session := env.NewSession()
		env.Do("RPUSH", "log", "a")
		env.RunPassWith(session)

		env.Exec("DROP TABLE lockkeeper_parked")
		env.Exec("DROP TABLE lockkeeper_fence")
		env.Do("RPUSH", "log", "b")
		_, _ = session.Pass(t.Context()) // its transaction fails
		_, err := session.Pass(t.Context())
		require.ErrorIs(t, err, sqlfence.ErrNoTable)
		assert.Contains(t, err.Error(), "(lockkeeper_fence, lockkeeper_parked) were dropped")

		env.RequireNoError(env.Sink.Migrate(t.Context()))
		assertOtherDatabase(env, "recreated")
	}, flushtest.LogQueue())
}

// A renamed database keeps its OID: https://www.postgresql.org/docs/current/sql-alterdatabase.html
func TestRenamedDatabaseNeedsNoOperator(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "a server of its own")
	server := sqltest.Start(t, sqltest.Postgres)
	url, err := server.CreateDatabase(t.Context(), "before")
	require.NoError(t, err)
	env := flushtest.NewEnvOn(t, storetest.Database{Kind: sqlfence.Postgres, URL: url}, flushtest.StartRedis(t))
	env.RunPass()

	env.RequireNoError(env.DB.Close())
	env.RequireNoError(server.Exec(t.Context(), "postgres", "ALTER DATABASE before RENAME TO after"))
	env.DB = storetest.Database{Kind: sqlfence.Postgres, URL: server.URL("after")}.Open(t)
	env.Sink = env.NewSink(env.DB)

	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()
	env.AssertRows(flushtest.SelectPlayers, "1 Ann -")
}

// If a SQLite file is deleted or replaced while in use, changes that reach only the old file must not be acknowledged.
func TestReplacedDatabaseFileLosesNoChange(t *testing.T) {
	t.Parallel()
	newFile := func(t *testing.T, file string) {
		storetest.Exec(t, storetest.OpenFile(t, file), "CREATE TABLE something (else_ INTEGER)")
	}
	for name, want := range map[string]error{"deleted": sqlopen.ErrMissing, "replaced": sqlopen.ErrReplaced} {
		t.Run(name, func(t *testing.T) {
			file := storetest.NewDatabase(t, "SQLite")
			file.BinarySettings = true // only the binary guards its file
			env := flushtest.NewEnvOn(t, file, flushtest.StartMiniredis(t))
			database, err := sqlopen.Parse("sqlite:" + env.File)
			require.NoError(t, err)
			guard := database.Guard(env.DB)
			env.Sink.Guard(guard)
			session := env.NewSession()
			env.SetMarked("player:1", "name", "before")
			env.RunPassWith(session)

			for _, suffix := range []string{"", "-wal", "-shm"} {
				require.NoError(t, os.Remove(env.File+suffix))
			}
			if want == sqlopen.ErrReplaced {
				newFile(t, env.File)
			}
			env.SetMarked("player:2", "name", "after")
			_, err = session.Pass(t.Context())
			require.ErrorIs(t, err, want)
			env.AssertDirtyAndParked(1, 0)
			if want == sqlopen.ErrMissing {
				require.Error(t, env.Sink.Migrate(t.Context()), "an open database must not recreate its file")
				newFile(t, env.File)
			}

			// The next use opens the new file.
			require.NoError(t, env.Sink.Migrate(t.Context()))
			_, err = session.Pass(t.Context())
			require.Error(t, err, "the old term must not continue in the new file")

			// The next worker doesn't mistake the new file for the old one.
			holder := storetest.NewHolder(lockkeeper.Fence(env.Fence.Add(1)))
			_, err = env.NewEngine(env.Conn, nil).Begin(t.Context(), holder)
			assert.ErrorIs(t, err, flush.ErrOtherDatabase)

			_ = guard() // it reports the new file once
			next := env.Begin(env.NewEngine(env.Conn, adoptDatabase))
			_, err = next.Pass(t.Context())
			require.NoError(t, err)
			env.AssertRows(flushtest.SelectPlayers, "1 before -;2 after -")
			env.AssertDirtyAndParked(0, 0)
		})
	}
}

func TestCopyOfDatabaseIsStillRejectedAfterFlushDB(t *testing.T) {
	t.Parallel()
	views := flushtest.ViewIncrements("views:{id}")
	env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), views).CreatePosts()
	env.RunPass()
	copied := copyTo(env, storetest.NewDatabase(t, env.Database.Kind.String())).CreatePosts()

	env.Do("FLUSHDB")
	env.Do("INCR", "views:1")

	assertOtherDatabase(copied, "a copy")
	env.RunPass()
	env.AssertRows(flushtest.SelectViews, "101;200;300")
}

// mariadb-dump creates a table and fills it in a later statement. A row inserted in between would abort the restore.
func TestWorkerInsertsNoClaimWhileDumpIsRestored(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Do("RPUSH", "log", "a")
		session := env.NewSession()
		env.RunPassWith(session)

		env.Exec("CREATE TABLE dump AS SELECT * FROM lockkeeper_fence", "DELETE FROM lockkeeper_fence")
		env.Do("RPUSH", "log", "b")
		_, err := session.Pass(t.Context())
		assert.Error(t, err, "a pass must fail without a claim")
		_, err = env.NewEngine(env.Conn, nil).Begin(t.Context(), storetest.NewHolder(100))
		assert.ErrorIs(t, err, flush.ErrOtherDatabase)

		env.Exec("INSERT INTO lockkeeper_fence SELECT * FROM dump")
		env.RunPass()
		env.AssertRows(flushtest.SelectLines, "a;b")
	}, flushtest.LogQueue())
}

func TestRepairRequiresTheJobsDatabase(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.SetMarked("player:1", "name", "Ann")
		env.RunPass()
		unrelated := flushtest.NewEnvOn(t, storetest.NewDatabase(t, env.Database.Kind.String()), env.Redis)
		copied := copyTo(env, storetest.NewDatabase(t, env.Database.Kind.String()))
		repair := flush.VerifyOptions{Repair: true, Deletes: 1}

		for name, staging := range map[string]*flushtest.Env{"unrelated": unrelated, "copy": copied} {
			_, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), staging.Sink, repair)

			assert.ErrorIs(t, err, flush.ErrOtherDatabase, name)
			env.AssertDirtyAndParked(0, 0)
			assert.Equal(t, staging.Verify(flush.VerifyOptions{})["player"].Differ, 1, "read-only", name)
		}
		assert.Equal(t, env.Verify(repair)["player"].Same, 1)
	})
}

func TestRepairAcceptsReadReplica(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnvOn(t, storetest.NewDatabase(t, "MariaDB"), flushtest.StartRedis(t))
	env.SetMarked("player:1", "name", "Ann")
	env.RunPass()
	env.StartWorker("production", env.Sink, nil)
	env.WaitForStatus("the worker is active", hasActiveWorker)
	replica := copyTo(env, storetest.NewDatabase(t, "MariaDB"))
	repair := func() error {
		_, err := env.NewEngine(env.Conn, nil).Verify(t.Context(), replica.Sink, flush.VerifyOptions{Repair: true})
		return err
	}
	assert.ErrorIs(t, repair(), flush.ErrOtherDatabase, "before it replicates")

	// Like replication, a view shows the worker's writes at another location.
	primary := flushtest.QueryLines(t, env.DB, "SELECT DATABASE()", "")[0]
	replica.Exec("DROP TABLE lockkeeper_fence", "CREATE VIEW lockkeeper_fence AS SELECT * FROM "+primary+".lockkeeper_fence")

	env.WaitForStatus("the worker answers a challenge in time", func(flush.Status) bool { return repair() == nil })
}
