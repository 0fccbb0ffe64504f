package flushcmd

import (
	"os"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestMigrateCreatesAndValidatesTables(t *testing.T) {
	t.Parallel()
	players, database := clitest.PlayersFile(t)

	clitest.Run(t, "flush", "check", "-f", players, "--tables").Assert(t, cli.ExitUnavailable, "", "no such file")
	printed := clitest.Run(t, "flush", "migrate", "-f", players, "--print")
	printed.Assert(t, cli.ExitOK, "CREATE TABLE IF NOT EXISTS lockkeeper_fence", "")
	printed.Assert(t, cli.ExitOK, `CREATE TABLE IF NOT EXISTS "player"`, "")
	_, err := os.Stat(database)
	assert.Error(t, err, "--print must not create the database")

	for range 2 {
		clitest.Run(t, "flush", "migrate", "-f", players).
			Assert(t, cli.ExitOK, database+" is ready for job players\n", "")
	}

	clitest.Run(t, "flush", "check", "-f", players, "--tables").
		Assert(t, cli.ExitOK, "the tables match their mappings", "")

	db := clitest.OpenDatabase(t, database)
	_, err = db.Exec("ALTER TABLE player DROP COLUMN score")
	require.NoError(t, err)
	clitest.Run(t, "flush", "migrate", "-f", players).
		Assert(t, cli.ExitFailed, "", "but validation failed: flush: table player does not fit its mapping")
	clitest.Run(t, "flush", "check", "-f", players, "--tables").
		Assert(t, cli.ExitFailed, "", "flush: table player does not fit its mapping")
}

func TestMigrateOnlyWarnsOfSQLThatNeedsAZone(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "PostgreSQL")
	db := database.Open(t)
	name := storetest.QueryValue[string](t, db, "SELECT current_database()")
	storetest.Exec(t, db, "ALTER DATABASE "+name+" SET TimeZone = 'America/New_York'")
	storetest.Exec(t, db, "CREATE TABLE monthly (month date, updated_at timestamptz)")
	env := []string{cli.EnvDatabase + "=" + database.URL}
	file := clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "usage:{at}", name: usage, source: string, take: true,
  values: {at: timestamp}, sql: "INSERT INTO monthly VALUES (date_trunc('month', :at), now())"}]}`)

	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "is ready", "AT TIME ZONE")
	clitest.RunWithEnv(t, env, "flush", "check", "-f", file, "--tables").Assert(t, cli.ExitFailed, "", "AT TIME ZONE")
}

func TestMigrateAcceptsTablesThatWorkersWrite(t *testing.T) {
	t.Parallel()
	for _, tt := range []struct{ database, keyType, warning string }{
		{database: "MariaDB", keyType: "VARCHAR(20) COLLATE utf8mb4_general_ci PRIMARY KEY",
			warning: "utf8mb4_general_ci"},
		{database: "MariaDB", keyType: "VARCHAR(20) COLLATE utf8mb4_nopad_bin", warning: "no unique index"},
		{database: "SQLite", keyType: "TEXT COLLATE NOCASE PRIMARY KEY", warning: "NOCASE"},
		{database: "PostgreSQL", keyType: "inet PRIMARY KEY", warning: "inet"},
		{database: "PostgreSQL", keyType: "text", warning: "no unique index"},
	} {
		t.Run(tt.database+"/"+tt.warning, func(t *testing.T) {
			t.Parallel()
			database := storetest.NewDatabase(t, tt.database)
			db := database.Open(t)
			storetest.Exec(t, db, "CREATE TABLE totals (ip "+tt.keyType+", n BIGINT)")
			storetest.Exec(t, db, "INSERT INTO totals VALUES ('10.0.0.1', 5)")
			server := redistest.Start(t)
			server.Do(t, "MSET", "total:10.0.0.1", "7", "total:10.0.0.2", "3")
			env := []string{cli.EnvDatabase + "=" + database.URL}
			file := clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "total:{ip}", source: string, follow: true,
  table: totals, key: {ip: text}, columns: {n: {type: int64, merge: max}}}]}`)

			clitest.RunWithEnv(t, env, "flush", "migrate", "-f", file).Assert(t, cli.ExitOK, "is ready", tt.warning)
			worker := clitest.Start(t, env, "flush", "run", "-f", file, "--redis", server.URL())
			worker.WaitForLog(tt.warning)
			redistest.WaitFor(t, "both totals are written", func() bool {
				var sum int
				return db.QueryRow("SELECT sum(n) FROM totals").Scan(&sum) == nil && sum == 7+3
			})
			worker.Stop()
		})
	}
}

func TestMigrateRequiresAnExactIndexOnlyForWholeRowUpserts(t *testing.T) {
	t.Parallel()
	database := storetest.NewDatabase(t, "MariaDB")
	db := database.Open(t)
	storetest.Exec(t, db, "CREATE TABLE totals (site BIGINT, id BIGINT, n BIGINT)")
	storetest.Exec(t, db, "INSERT INTO totals VALUES (1, 1, 5)")
	env := []string{cli.EnvDatabase + "=" + database.URL}
	fileWith := func(column string) string {
		return clitest.WriteFile(t, "f.yaml", `{job: j, mappings: [{keys: "total:{site}:{id}", source: string, follow: true,
  table: totals, key: {site: int64, id: int64}, columns: {n: `+column+`}}]}`)
	}

	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", fileWith("int64")).
		Assert(t, cli.ExitFailed, "", "ALTER TABLE `totals` ADD UNIQUE (`site`, `id`)")

	storetest.Exec(t, db, "ALTER TABLE totals ADD PRIMARY KEY (id)")
	merging := fileWith("{type: int64, merge: max}")
	clitest.RunWithEnv(t, env, "flush", "migrate", "-f", merging).
		Assert(t, cli.ExitOK, "is ready", "only part of the mapping's key")

	server := redistest.Start(t)
	server.Do(t, "MSET", "total:1:1", "7", "total:1:2", "3")
	worker := clitest.Start(t, env, "flush", "run", "-f", merging, "--redis", server.URL())
	redistest.WaitFor(t, "both totals are written", func() bool {
		var sum int
		return db.QueryRow("SELECT sum(n) FROM totals").Scan(&sum) == nil && sum == 7+3
	})
	worker.Stop()
}
