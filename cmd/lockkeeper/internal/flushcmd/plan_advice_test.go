package flushcmd

import (
	"fmt"
	"path/filepath"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// stringConfig returns a config file that maps string keys to column v of table t. It names no database.
func stringConfig(keys, settings, column string) string {
	const mapping = "{keys: %q, source: string, table: t, key: {id: int64}, %s, columns: {v: {%s}}}"
	return fmt.Sprintf("job: f\nmappings:\n  - "+mapping+"\n", keys, settings, column)
}

func TestLoweringIsOnlyAWarning(t *testing.T) {
	t.Parallel()
	app := application{
		tables: "CREATE TABLE t (id SERIAL, v integer); INSERT INTO t VALUES (1, 1000), (2, 50), (3, 0), (4, 0)",
		keys:   "MSET v:1 3 v:2 1 v:3 2 v:4 2",
	}
	fixture := app.install(t, newSQLite(t))
	const settings = "follow: true, write: update"
	lowering := stringConfig("v:{id}", settings, "type: int64")

	fixture.runWithConfig("plan", lowering).Assert(t, cli.ExitOK, `would lower the column "v" in 2 of 2 rows`, "")
	for _, remedy := range []string{
		stringConfig("v:{id}", settings+", take: true", "type: int64, merge: add"),
		stringConfig("v:{id}", settings, "type: int64, merge: max"),
		stringConfig("v:{id}", settings, "type: int64, merge: replace"),
	} {
		plan := fixture.runWithConfig("plan", remedy)
		assert.Equal(t, plan.Code, cli.ExitOK, remedy, plan.Stderr)
		assert.NotContains(t, plan.Stdout, "WARNING", remedy)
	}

	assert.Contains(t, flushFile(t, fixture.env, lowering), "in 2 of 2 rows", "the first run must warn")
	fixture.assertRows("SELECT v FROM t ORDER BY id", "3, 1, 2, 2")

	fixture.redis.Do(t, "MSET", "v:1", "0", "v:2", "0", "v:3", "0")
	assert.NotContains(t, flushFile(t, fixture.env, lowering), "would lower", "only the first run warns")
}

func TestPlanAndStatusNameASimilarKey(t *testing.T) {
	t.Parallel()
	for key, settings := range map[string]string{"shop_database_v:7": "take: true", `"v:7"`: "follow: true"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			fixture := application{
				tables: "CREATE TABLE t (id SERIAL, v text)",
				keys:   "MSET " + key + " a rev:7 b",
			}.install(t, newSQLite(t))
			text := stringConfig("v:{id}", settings, "type: text")
			file := clitest.WriteFile(t, "f.yaml", text+"interval: 10ms\n")

			advice := regexp.MustCompile(`write keys: (".*") in the mapping`)
			plan := fixture.flush("plan", "-f", file).Stdout
			pattern := advice.FindStringSubmatch(plan)
			require.Len(t, pattern, 2, "the plan must suggest a pattern", plan)

			worker := clitest.Start(t, fixture.env, "flush", "run", "-f", file, "--migrate")
			redistest.WaitFor(t, "status gives the advice", func() bool {
				fixture.flush("drain", "-f", file)
				return slices.Equal(advice.FindStringSubmatch(fixture.flush("status", "-f", file).Stdout), pattern)
			})
			worker.Stop()

			flushFile(t, fixture.env, strings.Replace(text, `"v:{id}"`, pattern[1], 1))
			fixture.assertRows("SELECT id, v FROM t", "7 a")
		})
	}
}

// Each case's key is parked with some advice. Once the config file follows that advice, the row is written.
func TestAdviceForParkedKeysWorks(t *testing.T) {
	t.Parallel()
	cases := []struct{ sqlType, value, column, advice, edited, want string }{
		{sqlType: "text", value: "a\xff", column: "type: text", advice: "set invalid: replace",
			edited: "type: text, invalid: replace", want: "a\ufffd"},
		{sqlType: "integer", column: "type: int64", advice: "set empty: null", edited: "type: int64, empty: null"},
		{sqlType: "integer", value: "None", column: "type: int64", advice: `set nulls: ["None"]`,
			edited: `type: int64, nulls: ["None"]`},
		{sqlType: "integer", value: "true", column: "type: int64", advice: "use the type bool", edited: "type: bool",
			want: "1"},
		{sqlType: "text", value: "many", column: "type: int64", advice: "use the type text", edited: "type: text",
			want: "many"},
		{sqlType: "numeric", value: "1.5", column: "type: int64", advice: "such as decimal(p,s)",
			edited: `type: "decimal(8,2)"`, want: "1.5"},
		{sqlType: "numeric", value: "1.256", column: `type: "decimal(8,2)"`, advice: "set scale: round",
			edited: `type: "decimal(8,2)", scale: round`, want: "1.26"},
		{sqlType: "numeric", value: "123.456", column: `type: "decimal(3,1)", scale: round`,
			advice: "use a decimal(p,s) with a larger p", edited: `type: "decimal(4,1)", scale: round`, want: "123.5"},
		{sqlType: "text", value: "2026-01-02T03:00:00Z", column: "type: date", advice: "use the type timestamp",
			edited: "type: timestamp", want: "2026-01-02"},
		{sqlType: "text", value: "1767322800000", column: "type: timestamp", advice: "the type timestamp(ms)",
			edited: `type: "timestamp(ms)"`, want: "2026-01-02"},
		{sqlType: "text", value: "2026-01-02T03:00:00Z", column: `type: "timestamp(s)"`,
			advice: "use the type timestamp", edited: "type: timestamp", want: "2026-01-02"},
	}

	// The cases share one job, with a table each. The key of the table "lone" is parked because it has no row.
	app := application{keys: "SET lone:1 a", tables: "CREATE TABLE lone (id SERIAL, v text)"}
	const header = "job: f\nmappings:\n"
	const mapping = `  - {keys: "%s:{id}", source: string, take: true, table: %[1]s, write: %s, ` +
		"key: {id: int64}, columns: {v: {%s, merge: replace}}}\n"
	before, after := header, header
	for i, tt := range cases {
		table := fmt.Sprint("t", i)
		app.tables += fmt.Sprintf("; CREATE TABLE %s (id SERIAL, v %s)", table, tt.sqlType)
		before += fmt.Sprintf(mapping, table, "upsert", tt.column)
		after += fmt.Sprintf(mapping, table, "upsert", tt.edited)
	}
	fixture := app.install(t, newSQLite(t))
	for i, tt := range cases {
		fixture.redis.Do(t, "SET", fmt.Sprint("t", i, ":1"), tt.value)
	}

	flushFile(t, fixture.env, before+fmt.Sprintf(mapping, "lone", "update", "type: text"))
	const loneAdvice = "mapping = 'lone' AND reason LIKE '%set write: upsert%'"
	fixture.assertRows("SELECT count(*) FROM lockkeeper_parked WHERE "+loneAdvice, "1")
	for i, tt := range cases {
		reason := fixture.selectText(fmt.Sprintf("SELECT reason FROM lockkeeper_parked WHERE mapping = 't%d'", i))
		assert.Contains(t, reason, tt.advice, tt.value, tt.column)
	}

	file := clitest.WriteFile(t, "f.yaml", after+fmt.Sprintf(mapping, "lone", "upsert", "type: text")+"interval: 10ms\n")
	worker := clitest.Start(t, fixture.env, "flush", "run", "-f", file)
	defer worker.Stop()
	worker.WaitForLog("term began")
	redistest.WaitFor(t, "nothing is parked", func() bool {
		fixture.flush("parked", "retry", "--all", "-f", file)
		fixture.flush("drain", "-f", file)
		return fixture.selectText("SELECT count(*) FROM lockkeeper_parked") == "0"
	})

	fixture.assertRows("SELECT v FROM lone", "a")
	for i, tt := range cases {
		fixture.assertRows(fmt.Sprintf("SELECT id, substr(v, 1, 10) FROM t%d", i), "1 "+tt.want)
	}
}

func TestPlanParksAKeyWithSeveralRows(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{
			tables: counters + ", (3, 'Post', 1, 50)",
			keys:   "MSET views:1:a 7 views:1:b 1 views:2:a 1",
		}.install(t, database)
		const file = `job: f
max_parked: 100%
mappings:
  - {keys: 'views:{owner_id}:{n}', source: string, take: true, table: counters, write: update,
     key: {owner_id: int64}, columns: {views: {type: int64, merge: add}}}
`

		plan := fixture.runWithConfig("plan", file)
		plan.Assert(t, cli.ExitOK, "several rows have the key", "")
		const oneUpdateTwoParked = "counters 0 1 0 0 0 2 0"
		assert.Contains(t, strings.Join(strings.Fields(plan.Stdout), " "), oneUpdateTwoParked)

		flushFile(t, fixture.env, file)
		fixture.assertRows("SELECT views FROM counters ORDER BY id", "100, 21, 50")
	})
}

func TestPlanSuggestsFixesForTypos(t *testing.T) {
	t.Parallel()
	database := newSQLite(t)
	fixture := application{
		tables: "CREATE TABLE articles (id SERIAL, v integer)",
		keys:   "SET v:1 1",
	}.install(t, database)
	good := stringConfig("v:{id}", "take: true", "type: int64, merge: add")
	good = strings.Replace(good, "table: t", "table: articles", 1)
	dir, name := filepath.Split(strings.TrimPrefix(database.URL, "sqlite:"))

	for _, tt := range []struct {
		name, file, url string
		code            int
		want            string
	}{
		{name: "glob for strings", file: strings.Replace(good, "v:{id}", "v:*", 1), url: database.URL,
			code: cli.ExitUsage, want: `write keys: "v:{id}"`},
		{name: "glob for hashes", file: strings.NewReplacer("v:{id}", "v:*", "string", "hash").Replace(good),
			url: database.URL, code: cli.ExitOK, want: "v:{id}"},
		{name: "table name", file: strings.Replace(good, "articles", "artciles", 1), url: database.URL,
			code: cli.ExitOK, want: `write table: "articles"`},
		{name: "database name", file: good, url: "sqlite:" + dir + "x" + name,
			code: cli.ExitOK, want: "did you mean " + database.URL},
		{name: "database extension", file: good,
			url:  "sqlite:" + dir + strings.TrimSuffix(name, ".db") + ".sqlite3",
			code: cli.ExitOK, want: "did you mean " + database.URL},
	} {
		t.Run(tt.name, func(t *testing.T) {
			env := []string{"LOCKKEEPER_REDIS=" + fixture.redis.URL(), cli.EnvDatabase + "=" + tt.url}

			result := clitest.RunWithEnv(t, env, "flush", "plan", "-f", clitest.WriteFile(t, "f.yaml", tt.file))

			output := result.Stdout + result.Stderr
			assert.Equal(t, result.Code, tt.code, output)
			assert.Contains(t, output, tt.want)
			assert.NotContains(t, output, "CREATE TABLE")
		})
	}
}
