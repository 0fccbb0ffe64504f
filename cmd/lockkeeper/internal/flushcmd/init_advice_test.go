package flushcmd

import (
	"fmt"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// The test runs every command that init suggests, each against a fresh copy of the application.
func TestInitAdviceWorks(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const pairs = "CREATE TABLE likes (user_id integer, post_id integer, PRIMARY KEY (user_id, post_id))"
	for _, tt := range []struct {
		name, tables, keys, args string
		wantError                string
		answers                  []string // replace FILL_IN, if init has no evidence for any one name
		confirmIgnored           bool     // the user confirms that the unmapped value never means "unlike"
		query                    string
		wantRows                 []string // after each command
	}{
		{name: "lower numbers", tables: articles, keys: "SET views:7 3", args: "--keys views:* --table articles",
			wantError: `1000 -> 3 for "views:7"`,
			query:     "SELECT view_count FROM articles WHERE id = 7", wantRows: []string{"1000", "1003", "1000"}},
		{name: "a list", tables: "CREATE TABLE log (id SERIAL, line text)", keys: "RPUSH log a",
			args: "--keys log --table log", wantError: "--as is required",
			query: "SELECT line FROM log", wantRows: []string{"a"}},
		{name: "a list of ids",
			tables: "CREATE TABLE posts (id SERIAL, views integer); INSERT INTO posts VALUES (7, 100)",
			keys:   "RPUSH views 7 7", args: "--keys views --table posts", wantError: "--as is required",
			query: "SELECT views FROM posts ORDER BY id", wantRows: []string{"100, 7, 7", "102"}},
		{name: "a prefix", tables: articles, keys: "SET :1:views:7 3",
			args:      "--keys views:* --table articles --as increments",
			wantError: `":1:views:7" differs only by the prefix ":1:"`,
			query:     articleCounts, wantRows: []string{"7 1003 10, 8 50 20"}},
		{name: "quotes", tables: articles, keys: `HSET "views" 7 3`,
			args: "--keys views --table articles --as increments", wantError: "differs only by its quotes",
			query: articleCounts, wantRows: []string{"7 1003 10, 8 50 20"}},
		{name: "too few parts", tables: articles, keys: "SET article:7:views 3",
			args: "--keys article:* --table articles --as increments", wantError: "doesn't match a colon",
			query: articleCounts, wantRows: []string{"7 1003 10, 8 50 20"}},
		{name: "which column", tables: articles, keys: "SET n:7 3",
			args: "--keys n:{id} --table articles --as increments", wantError: "which column",
			answers: []string{"view_count", "likes"},
			query:   articleCounts, wantRows: []string{"7 1003 10, 8 50 20", "7 1000 13, 8 50 20"}},
		{name: "which ids", tables: pairs, keys: "HSET likes 7::42 1", args: "--keys likes --table likes",
			wantError: "identify the row", confirmIgnored: true,
			query: "SELECT user_id FROM likes", wantRows: []string{"7", "42"}},
		{name: "a day without a column", tables: articles, keys: "SET views:2026-01-02:7 3",
			args: "--keys views:*:* --table articles", wantError: "identify the row", answers: []string{"increments"},
			query: articleCounts, wantRows: []string{"7 1003 10, 8 50 20"}},
		{name: "a part without a column", tables: articles, keys: "SET shard:8:article:7:views 3",
			args: "--keys shard:*:article:*:views --table articles --as increments", wantError: "identify the row",
			query: articleCounts, wantRows: []string{"7 1003 10, 8 50 20", "7 1000 10, 8 53 20"}},
		{name: "a needless flag", tables: pairs, keys: "SADD likes:user:7 42",
			args: "--keys likes:user:* --table likes --column x", wantError: "--column applies only",
			query: "SELECT user_id FROM likes", wantRows: []string{"7"}},
		{name: "another type", tables: articles, keys: "SET views:7 many",
			args: "--keys views:* --table articles --column likes", wantError: `can't store values such as "many"`,
			answers: []string{"title"}, query: "SELECT title FROM articles WHERE id = 7", wantRows: []string{"many"}},
		{name: "only the type matches",
			tables: "CREATE TABLE users (id SERIAL, name text, age integer); INSERT INTO users VALUES (1, 'a', 30)",
			keys:   "SET attempts:1 3", args: "--keys attempts:{id} --table users --as increments",
			wantError: "which column", answers: []string{"age"},
			query: "SELECT age FROM users", wantRows: []string{"33"}},
		{name: "which group", tables: orderEvents + "; INSERT INTO order_events (kind) VALUES ('a')",
			keys: "XADD e 1-1 kind a; XADD e 1-2 kind b; XGROUP CREATE e g1 1-1",
			args: "--keys e --table order_events --as queue", wantError: "which consumer group",
			answers: []string{"none", "g1"},
			query:   "SELECT kind FROM order_events ORDER BY id", wantRows: []string{"a, a, b", "a, b"}},
		{name: "the id of a customer",
			tables: "CREATE TABLE quotas (id SERIAL, org_id integer NOT NULL, used integer); " +
				"INSERT INTO quotas (org_id, used) VALUES (2, 20), (1, 10)",
			keys: "SET quota:1:used 5", args: "--keys quota:*:used --table quotas --as increments",
			wantError: `"org_id" could also match`, answers: []string{"id", "org_id"},
			query: "SELECT used FROM quotas ORDER BY org_id", wantRows: []string{"10, 25", "15, 20"}},
		{name: "the same ids in a plain column",
			tables: "CREATE TABLE quotas (id SERIAL, tenant integer NOT NULL, used integer); " +
				"INSERT INTO quotas (tenant, used) VALUES (2, 20), (1, 10)",
			keys: "SET quota:1:used 5", args: "--keys quota:*:used --table quotas --as increments",
			wantError: `"tenant" could also match`, answers: []string{"id", "tenant"},
			query: "SELECT used FROM quotas ORDER BY tenant", wantRows: []string{"10, 25", "15, 20"}},
		{name: "IDs that match no row",
			tables: "CREATE TABLE t (id SERIAL, views integer); INSERT INTO t VALUES (1, 100)",
			keys:   "SET views:9 5", args: "--keys views:* --table t --as increments", wantError: "identify the row",
			query: "SELECT views FROM t ORDER BY id", wantRows: []string{"100"}},
		{name: "rows refute the names",
			tables: "CREATE TABLE links (id SERIAL, code text UNIQUE, alias text UNIQUE, hits integer); " +
				"INSERT INTO links VALUES (1, 'a', 'b', 5)",
			keys: "SET code:b:hits 1", args: "--keys code:*:hits --table links --as increments",
			wantError: `"alias" could also match`,
			query:     "SELECT hits FROM links ORDER BY id", wantRows: []string{"6", "5, 1"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			app := application{tables: tt.tables, keys: tt.keys}
			fixture := app.install(t, newSQLite(t))

			refusal := fixture.runInit(strings.Fields(tt.args)...)

			refusal.Assert(t, cli.ExitUsage, "", tt.wantError)
			if refusal.Stdout != "" {
				assertPrefix(t, refusal.Stdout, "# NOT READY")
			}
			commands := commandsIn(refusal.Stderr)
			if tt.answers != nil {
				commands = fillCommand(t, commands, tt.answers)
			}
			require.Len(t, commands, len(tt.wantRows), refusal.Stderr)

			for i, args := range commands {
				if i > 0 {
					fixture = app.install(t, newSQLite(t))
					args[slices.Index(args, "--redis")+1] = fixture.redis.URL() // it named the first copy's server
				}
				file, _ := fixture.takeFirstOptions(args)
				if tt.confirmIgnored {
					file = strings.Replace(file, "FILL_IN_ignored", "# ignored", 1)
				}
				flushFile(t, fixture.env, file)
				fixture.assertRows(tt.query, tt.wantRows[i])
			}
		})
	}
}

// fillCommand expects a single command, and returns one copy per name, with that name in place of FILL_IN.
func fillCommand(t *testing.T, commands [][]string, names []string) (filled [][]string) {
	t.Helper()
	require.Len(t, commands, 1)
	template := strings.Join(commands[0], " ")
	require.Contains(t, template, "FILL_IN")

	for _, name := range names {
		filled = append(filled, strings.Fields(strings.Replace(template, "FILL_IN", name, 1)))
	}
	return filled
}

func TestInitRejectsHarmfulMappings(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: articles + "; CREATE TABLE comments (id SERIAL, body text); " +
			"CREATE TABLE usage (user_id integer, month date, calls integer, PRIMARY KEY (user_id, month))",
		keys: `RPUSH mails {"body":"x","properties":{"delivery_tag":"1"}}; HSET bull:mail:1 title x; ` +
			`RPUSH notes {"body":"x"}; PFADD uv:7 a; ` + `MSET usage:7:202612 5 title:7 s:1:"x";`,
	}.install(t, newSQLite(t))

	list := fixture.runInit()
	for _, line := range []string{
		`mails .* belong to Celery`, `bull:mail:\* .* belong to Bull`, `notes .* --keys notes\n`,
		`uv:\* .* count a HyperLogLog`,
	} {
		assertMatches(t, list.Stdout, line)
	}

	run := func(args string) clitest.Result { return fixture.runInit(strings.Fields(args)...) }
	run("--keys mails --table comments --as queue").Assert(t, cli.ExitUsage, "", "belong to Celery")
	run("--keys notes --table comments").Assert(t, cli.ExitUsage, "", "--as is required")
	run("--keys uv:* --as totals").Assert(t, cli.ExitUsage, "", "is a HyperLogLog")
	run("--keys usage:{user_id}:{other} --table usage --as increments").Assert(t, cli.ExitUsage, "", "identify one row")
	run("--keys title:* --table articles").Assert(t, cli.ExitUsage, "", "PHP")
}

func TestInitNamesJobsForOneTableDifferently(t *testing.T) {
	t.Parallel()
	fixture := application{tables: articles, keys: "MSET views:7 3 likes:7 2"}.install(t, newSQLite(t))
	propose := func(keys string, more ...string) clitest.Result {
		return fixture.runInit(append([]string{"--keys", keys, "--table", "articles", "--as", "increments"}, more...)...)
	}

	views := propose("views:*")
	views.Assert(t, cli.ExitOK, `job: "articles-views"`, "")
	propose("likes:{id}").Assert(t, cli.ExitOK, `job: "articles-likes"`, "")

	file := clitest.WriteFile(t, "views.yaml", views.Stdout)
	worker := clitest.Start(t, fixture.env, "flush", "run", "--migrate", "-f", file)
	defer worker.Stop()
	other := clitest.WriteFile(t, "likes.yaml", propose("likes:*", "--job", "articles-views").Stdout)
	redistest.WaitFor(t, "drain names the other mappings", func() bool {
		result := fixture.flush("drain", "-f", other)
		return result.Code == cli.ExitOK && strings.Contains(result.Stdout, "mappings differ from this config file")
	})
}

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

func TestInitSuggestsCountForSets(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: articles + "; ALTER TABLE articles ADD user_id integer",
		keys:   "SADD likes:7 ann bob; SADD fans:7 ann; SADD user:7:likes x; SADD likes_8 cy; EXPIRE likes_8 3600",
	}.install(t, newSQLite(t))
	run := func(args string) clitest.Result {
		return fixture.runInit(strings.Fields("--table articles --keys " + args)...)
	}

	for _, tt := range []struct{ name, args, want string }{
		{name: "unknown column", args: "fans:*", want: "columns: {FILL_IN: int64}"},
		{name: "chosen column", args: "fans:* --as totals --column likes", want: "columns: {likes: int64}"},
		{name: "ID of another table", args: "user:*:likes", want: "key: {FILL_IN: int64}"},
		{name: "expiring sets", args: "likes_*", want: "missing: keep"},
	} {
		t.Run(tt.name, func(t *testing.T) { run(tt.args).Assert(t, cli.ExitUsage, "", tt.want) })
	}

	result := run("likes:*")
	require.Contains(t, result.Stderr, "To store their sizes, use:\n\n")
	assert.NotContains(t, result.Stderr, "take:")

	mapping := strings.Split(result.Stderr, "\n\n")[1]
	fixture.runWithConfig("plan", "job: likes\nmappings:\n"+mapping).Assert(t, cli.ExitOK, "likes: 10 -> 2", "")
}
