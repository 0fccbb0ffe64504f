package flushcmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestInitNamesJobsForOneTableDifferently(t *testing.T) {
	t.Parallel()
	fixture := application{tables: articles, keys: "MSET views:7 3 likes:7 2"}.install(t, newSQLite(t))
	propose := func(keys string, more ...string) clitest.Result {
		return fixture.runInit(append([]string{"--keys", keys, "--table", "articles", "--as", "increments"}, more...)...)
	}

	views := propose("views:{id}", "--column", "view_count")
	views.Assert(t, cli.ExitOK, `job: "articles-views"`, "")
	propose("likes:{id}").Assert(t, cli.ExitOK, `job: "articles-likes"`, "")

	file := clitest.WriteFile(t, "views.yaml", views.Stdout)
	worker := clitest.Start(t, fixture.env, "flush", "run", "--migrate", "-f", file)
	defer worker.Stop()
	other := clitest.WriteFile(t, "likes.yaml", propose("likes:{id}", "--job", "articles-views").Stdout)
	redistest.WaitFor(t, "drain names the other mappings", func() bool {
		result := fixture.flush("drain", "-f", other)
		return result.Code == cli.ExitOK && strings.Contains(result.Stdout, "mappings differ from this config file")
	})
}

func TestInitPreviewsACompleteFile(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{tables: articles, keys: "SET likes:7 3"}.install(t, database)

		result := fixture.runInit("--keys", "likes:{id}", "--table", "articles", "--as", "increments")

		result.Assert(t, cli.ExitOK, "merge: add", "likes: 10 -> 13")
		assert.NotContains(t, result.Stdout, "WARNING")
		assert.NotContains(t, result.Stdout, "->", "the preview belongs in stderr, not in the file")
	})
}

func TestInitRejectsAFileThatParksMostEntries(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: "CREATE TABLE t (id SERIAL, a integer NOT NULL, b integer)",
		keys:   "XADD q 1-1 a 1 b 1; XADD q 1-2 b 2; XADD q 1-3 b 3",
	}.install(t, newSQLite(t))

	result := fixture.runInit("--keys", "q", "--table", "t", "--as", "queue")

	result.Assert(t, cli.ExitUsage, "# NOT READY", "would park 2 of 3 entries")
	fixture.runWithConfig("check", result.Stdout).Assert(t, cli.ExitUsage, "", "FILL_IN")
}

func TestInitShowsTheTimeFormatOnlyForSQLite(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{
			tables: "CREATE TABLE users (id SERIAL, expires varchar(40))",
			keys:   "HSET user:1 expires 1767225600",
		}.install(t, database)

		file := fixture.runInit("--keys", "user:{id}", "--table", "users", "--as", "copy").Stdout

		assert.Contains(t, file, "converted to a date and time")
		assert.Equal(t, strings.Contains(file, "2026-01-02T15:04:05.000000Z"), database.Kind == sqlfence.SQLite, file)
	})
}
