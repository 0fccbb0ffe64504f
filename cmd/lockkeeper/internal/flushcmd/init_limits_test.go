package flushcmd

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

const scoresByUser = users +
	"CREATE TABLE scores (user_id integer PRIMARY KEY, points integer NOT NULL); INSERT INTO scores VALUES (2, 10)"

func TestInitPrintsNoFileIfTheLayoutNeedsSQL(t *testing.T) {
	t.Parallel()
	const usage = "usage:{org_id}:{period_start} --table usage_records --column quantity"
	for _, app := range []application{
		{name: "join", tables: scoresByUser, keys: "SET points:bob 4",
			args: "points:* --table scores --as increments", wantText: `"user_id"`},
		{name: "computed value", tables: products, keys: "HSET sale:1 boxes 2 each 6",
			args: "sale:{id} --table products --as increments", wantText: "--as copy"},
		{name: "month as a date", tables: usageRecords("date", "2026-03-01"), keys: "SET usage:1:2026-03 1050",
			args: usage + " --as totals", wantText: "must be converted"},
		{name: "month as a timestamp", tables: usageRecords("timestamp", "2026-03-01 00:00:00"),
			keys: "SET usage:1:2026-03 5", args: usage + " --as increments", wantText: "must be converted"},
		{name: "generated ID", tables: "CREATE TABLE t (id uuid PRIMARY KEY, kind text)",
			keys: `RPUSH q {"kind":"a"}`, args: "q --table t --as queue", wantText: `generated value for "id"`},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			result := app.install(t, newSQLite(t)).runInit(strings.Fields("--keys " + app.args)...)

			result.Assert(t, cli.ExitUsage, "", app.wantText)
			result.Assert(t, cli.ExitUsage, "", "This layout needs")
			assert.Equal(t, result.Stdout, "")
		})
	}
}

func TestInitSQLExampleRuns(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{tables: scoresByUser, keys: "SET points:bob 4"}.install(t, database)

		result := fixture.runInit("--keys", "points:*", "--table", "scores", "--as", "increments")
		example := regexp.MustCompile(`(?s) +- keys:.*:login\)\n`).FindString(result.Stderr)
		flushFile(t, fixture.env, "job: f\nmappings:\n"+example)

		fixture.assertRows("SELECT * FROM scores", "2 14")
	})
}

func TestInitWarnsAboutItsAssumptions(t *testing.T) {
	t.Parallel()
	const stats = "CREATE TABLE stats (user_id integer PRIMARY KEY, wins integer, losses integer, " +
		"draws integer DEFAULT 0)"
	for _, app := range []application{
		{name: "list direction", tables: orderEvents, keys: `LPUSH q {"kind":"a"} {"kind":"b"}`,
			args: "q --table order_events --as queue", wantText: "LPUSH"},
		{name: "list direction for a new table", keys: "LPUSH q a b", args: "q --as queue", wantText: "LPUSH"},
		{name: "unordered times",
			keys: `LPUSH q {"due":1767225601} {"due":1767225603} {"due":1767225602} {"due":1767225604}`,
			args: "q --as queue", wantText: "LPUSH"},
		{name: "unmapped counter", tables: stats, keys: "SET wins:1 2", args: "wins:* --table stats --as increments",
			wantText: `NULL in "losses".`},
		{name: "missing field", tables: stats, keys: "HSET s:1 wins 2; HSET s:2 wins 1 losses 1",
			args: "s:* --table stats --as increments", wantText: `no value for "losses",`},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			forEachDatabase(t, func(t *testing.T, database storetest.Database) {
				app.install(t, database).runInit(strings.Fields("--keys "+app.args)...).
					Assert(t, cli.ExitOK, "WARNING", app.wantText)
			})
		})
	}
}

func TestInitNamesTheMeaningThatApplies(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: articles,
		keys:   "RPUSH log a; SADD tags a; HSET article:7 title x; MSET likes:7 1 likes:8 2",
	}.install(t, newSQLite(t))

	for args, want := range map[string]string{
		"log --as totals":           "--as queue",
		"tags --as increments":      "--as copy",
		"article:* --as increments": "--as copy",
		"article:* --as queue":      "--as copy",
		"likes:* --as totals":       "--as increments",
	} {
		t.Run(args, func(t *testing.T) {
			fixture.runInit(strings.Fields("--table articles --keys "+args)...).Assert(t, cli.ExitUsage, "", want)
		})
	}
}

func TestInitSuggestsQueueForAListOfEvents(t *testing.T) {
	t.Parallel()
	const table = "CREATE TABLE events (id SERIAL, kind text, amount integer)"
	fixture := application{
		tables: table,
		keys:   `RPUSH texts {"kind":"a"}; RPUSH numbers {"kind":"a","amount":2}`,
	}.install(t, newSQLite(t))

	for _, list := range []string{"texts", "numbers"} {
		fixture.runInit("--keys", list, "--table", "events", "--as", "increments").
			Assert(t, cli.ExitUsage, "", "--as queue")
	}
}

func TestInitSuggestsNoTimeForAnOptionalUniqueColumn(t *testing.T) {
	t.Parallel()
	const table = "CREATE TABLE stats (user_id integer PRIMARY KEY, wins integer, updated_at timestamp UNIQUE); " +
		"INSERT INTO stats VALUES (1, 50, NULL)"
	fixture := application{tables: table, keys: "SET wins:1 2"}.install(t, newSQLite(t))

	result := fixture.runInit("--keys", "wins:{user_id}", "--table", "stats", "--as", "increments")

	result.Assert(t, cli.ExitOK, "merge: add", "")
	assert.NotContains(t, result.Stdout, "updated_at:")
}

func TestInitSuggestsExceptForTotalAmongDailyKeys(t *testing.T) {
	t.Parallel()
	app := application{
		tables: "CREATE TABLE daily (date date PRIMARY KEY, pv integer)",
		keys:   "MSET pv:2026-01-01 11 pv:2026-01-02 12 pv:2026-01-03 13 pv:total 36",
	}
	for _, pattern := range []string{"pv:*", "pv:{day}"} {
		t.Run(pattern, func(t *testing.T) {
			result := app.install(t, newSQLite(t)).runInit("--keys", pattern, "--table", "daily", "--as", "totals")

			result.Assert(t, cli.ExitUsage, "", `except: ["pv:total"]`)
			assert.NotContains(t, result.Stderr, `"sql"`)
		})
	}
}
