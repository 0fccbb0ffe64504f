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
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func onSQLite(t *testing.T) storetest.Database {
	return storetest.NewDatabase(t, storetest.Installed()[0])
}

// Each command that a refusal prints is run for a fresh copy of the application. want has the rows after each.
func TestInitAdviceWorks(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const pairs = "CREATE TABLE likes (user_id integer, post_id integer, PRIMARY KEY (user_id, post_id))"
	answers := map[string][]string{ // where nothing points to one name, so that the user has to write it
		"which column": {"view_count", "likes"}, "another type": {"title"}, "only the type fits": {"age"}, "which group": {"none", "g1"},
		"the id of a customer": {"id", "org_id"}, "the same ids in a plain column": {"id", "tenant"}, "a day without a column": {"increments"},
	}
	for _, c := range []struct {
		application
		says string
	}{
		{application{name: "lower numbers", tables: articles, keys: "SET views:7 3", args: "--keys views:* --table articles",
			query: "SELECT view_count FROM articles WHERE id = 7", want: "1000 or 1003 or 1000"}, `1000 -> 3 for "views:7"`},
		{application{name: "a list", tables: "CREATE TABLE log (id SERIAL, line text)", keys: "RPUSH log a", args: "--keys log --table log",
			query: "SELECT line FROM log", want: "a"}, "--as is required"},
		{application{name: "a list of ids", tables: "CREATE TABLE posts (id SERIAL, views integer); INSERT INTO posts VALUES (7, 100)", keys: "RPUSH views 7 7", args: "--keys views --table posts",
			query: "SELECT views FROM posts ORDER BY id", want: "100, 7, 7 or 102"}, "--as is required"},
		{application{name: "a prefix", tables: articles, keys: "SET :1:views:7 3", args: "--keys views:* --table articles --as increments",
			query: articleCounts, want: "7 1003 10, 8 50 20"}, `":1:views:7" differs only by the prefix ":1:"`},
		{application{name: "quotes", tables: articles, keys: `HSET "views" 7 3`, args: "--keys views --table articles --as increments",
			query: articleCounts, want: "7 1003 10, 8 50 20"}, "differs only by its quotes"},
		{application{name: "too few parts", tables: articles, keys: "SET article:7:views 3", args: "--keys article:* --table articles --as increments",
			query: articleCounts, want: "7 1003 10, 8 50 20"}, "doesn't match a colon"},
		{application{name: "which column", tables: articles, keys: "SET n:7 3", args: "--keys n:{id} --table articles --as increments",
			query: articleCounts, want: "7 1003 10, 8 50 20 or 7 1000 13, 8 50 20"}, "which column"},
		{application{name: "which ids", tables: pairs, keys: "HSET likes 7::42 1", args: "--keys likes --table likes",
			query: "SELECT user_id FROM likes", want: "7 or 42"}, "identify the row"},
		{application{name: "a day without a column", tables: articles, keys: "SET views:2026-01-02:7 3", args: "--keys views:*:* --table articles",
			query: articleCounts, want: "7 1003 10, 8 50 20"}, "identify the row"},
		{application{name: "a part without a column", tables: articles, keys: "SET shard:8:article:7:views 3", args: "--keys shard:*:article:*:views --table articles --as increments",
			query: articleCounts, want: "7 1003 10, 8 50 20 or 7 1000 10, 8 53 20"}, "identify the row"},
		{application{name: "a needless flag", tables: pairs, keys: "SADD likes:user:7 42", args: "--keys likes:user:* --table likes --column x",
			query: "SELECT user_id FROM likes", want: "7"}, "--column applies only"},
		{application{name: "another type", tables: articles, keys: "SET views:7 many", args: "--keys views:* --table articles --column likes",
			query: "SELECT title FROM articles WHERE id = 7", want: "many"}, `can't store values such as "many"`},
		{application{name: "only the type fits", tables: "CREATE TABLE users (id SERIAL, name text, age integer); INSERT INTO users VALUES (1, 'a', 30)",
			keys: "SET attempts:1 3", args: "--keys attempts:{id} --table users --as increments", query: "SELECT age FROM users", want: "33"}, "which column"},
		{application{name: "which group", tables: orderEvents + "; INSERT INTO order_events (kind) VALUES ('a')", keys: "XADD e 1-1 kind a; XADD e 1-2 kind b; XGROUP CREATE e g1 1-1",
			args: "--keys e --table order_events --as queue", query: "SELECT kind FROM order_events ORDER BY id", want: "a, a, b or a, b"}, "which consumer group"},
		{application{name: "the id of a customer", tables: "CREATE TABLE quotas (id SERIAL, org_id integer NOT NULL, used integer); INSERT INTO quotas (org_id, used) VALUES (2, 20), (1, 10)",
			keys: "SET quota:1:used 5", args: "--keys quota:*:used --table quotas --as increments", query: "SELECT used FROM quotas ORDER BY org_id", want: "10, 25 or 15, 20"}, `"org_id" could also match`},
		{application{name: "the same ids in a plain column", tables: "CREATE TABLE quotas (id SERIAL, tenant integer NOT NULL, used integer); INSERT INTO quotas (tenant, used) VALUES (2, 20), (1, 10)",
			keys: "SET quota:1:used 5", args: "--keys quota:*:used --table quotas --as increments", query: "SELECT used FROM quotas ORDER BY tenant", want: "10, 25 or 15, 20"}, `"tenant" could also match`},
		{application{name: "ids of no row", tables: "CREATE TABLE t (id SERIAL, views integer); INSERT INTO t VALUES (1, 100)", keys: "SET views:9 5",
			args: "--keys views:* --table t --as increments", query: "SELECT views FROM t ORDER BY id", want: "100"}, "identify the row"},
		{application{name: "rows refute the names", tables: "CREATE TABLE links (id SERIAL, code text UNIQUE, alias text UNIQUE, hits integer); INSERT INTO links VALUES (1, 'a', 'b', 5)",
			keys: "SET code:b:hits 1", args: "--keys code:*:hits --table links --as increments", query: "SELECT hits FROM links ORDER BY id", want: "6 or 5, 1"}, `"alias" could also match`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			u := c.install(t, onSQLite(t))
			refusal := u.runInit(strings.Fields(c.args)...)
			refusal.Assert(t, cli.ExitUsage, "", c.says)
			commands, wants := commandsIn(refusal.Stderr), strings.Split(c.want, " or ")
			if names, isListed := answers[c.name]; isListed {
				commands = fillCommand(t, commands, names)
			}
			if len(commands) != len(wants) || refusal.Stdout != "" && !strings.HasPrefix(refusal.Stdout, "# NOT READY") {
				t.Fatalf("want %d commands, and no ready file:\n%s%s", len(wants), refusal.Stdout, refusal.Stderr)
			}
			for i, args := range commands {
				if i > 0 {
					u = c.install(t, onSQLite(t))
					args[slices.Index(args, "--redis")+1] = u.redis.URL() // the command names the first copy's server
				}
				file, _ := u.takeFirstOptions(args)
				if c.name == "which ids" { // the user confirms that the application writes no unlike
					file = strings.Replace(file, "FILL_IN_ignored", "# ignored", 1)
				}
				flushFile(t, u.env, file)
				u.wantRows(c.query, wants[i])
			}
		})
	}
}

// fillCommand returns the only command once for each name that can take the place of its blank.
func fillCommand(t *testing.T, commands [][]string, names []string) (filled [][]string) {
	t.Helper()
	if len(commands) != 1 || !strings.Contains(strings.Join(commands[0], " "), "FILL_IN") {
		t.Fatalf("want one command with a blank: %q", commands)
	}
	for _, name := range names {
		filled = append(filled, strings.Fields(strings.Replace(strings.Join(commands[0], " "), "FILL_IN", name, 1)))
	}
	return filled
}

func TestInitSaysWhatWouldDoHarm(t *testing.T) {
	t.Parallel()
	u := application{
		tables: articles + "; CREATE TABLE comments (id SERIAL, body text); CREATE TABLE usage (user_id integer, month date, calls integer, PRIMARY KEY (user_id, month))",
		keys: `RPUSH mails {"body":"x","properties":{"delivery_tag":"1"}}; HSET bull:mail:1 title x; RPUSH notes {"body":"x"}; PFADD uv:7 a; ` +
			`MSET usage:7:202612 5 title:7 s:1:"x";`,
	}.install(t, onSQLite(t))
	list := u.runInit()
	for _, line := range []string{`mails .* belong to Celery`, `bull:mail:\* .* belong to Bull`, `notes .* --keys notes\n`, `uv:\* .* count a HyperLogLog`} {
		if !regexp.MustCompile(line).MatchString(list.Stdout) {
			t.Errorf("no line fits %s:\n%s", line, list.Stdout)
		}
	}
	run := func(args string) clitest.Result { return u.runInit(strings.Fields(args)...) }
	run("--keys mails --table comments --as queue").Assert(t, cli.ExitUsage, "", "belong to Celery")
	run("--keys notes --table comments").Assert(t, cli.ExitUsage, "", "--as is required")
	run("--keys uv:* --as totals").Assert(t, cli.ExitUsage, "", "is a HyperLogLog")
	run("--keys usage:{user_id}:{other} --table usage --as increments").Assert(t, cli.ExitUsage, "", "identify one row")
	run("--keys title:* --table articles").Assert(t, cli.ExitUsage, "", "PHP")
}

func TestTwoFilesForOneTable(t *testing.T) {
	t.Parallel()
	u := application{tables: articles, keys: "MSET views:7 3 likes:7 2"}.install(t, onSQLite(t))
	propose := func(keys string, more ...string) clitest.Result {
		return u.runInit(append([]string{"--keys", keys, "--table", "articles", "--as", "increments"}, more...)...)
	}
	views := propose("views:*")
	views.Assert(t, cli.ExitOK, `job: "articles-views"`, "")
	propose("likes:{id}").Assert(t, cli.ExitOK, `job: "articles-likes"`, "")

	worker := clitest.Start(t, u.env, "flush", "run", "--migrate", "-f", clitest.WriteFile(t, "views.yaml", views.Stdout))
	defer worker.Stop()
	other := clitest.WriteFile(t, "likes.yaml", propose("likes:*", "--job", "articles-views").Stdout)
	redistest.WaitFor(t, "drain names the other mappings", func() bool {
		r := clitest.RunWithEnv(t, u.env, "flush", "drain", "-f", other)
		return r.Code == cli.ExitOK && strings.Contains(r.Stdout, "mappings differ from this config file")
	})
}

// fileOf returns a file with one mapping of strings into the table t, whose database is that of the environment.
func fileOf(keys, settings, column string) string {
	return fmt.Sprintf("job: f\nmappings:\n  - {keys: %q, source: string, table: t, key: {id: int64}, %s, columns: {v: {%s}}}\n", keys, settings, column)
}

func TestLoweringIsOnlyAWarning(t *testing.T) {
	t.Parallel()
	app := application{tables: "CREATE TABLE t (id SERIAL, v integer); INSERT INTO t VALUES (1, 1000), (2, 50), (3, 0), (4, 0)", keys: "MSET v:1 3 v:2 1 v:3 2 v:4 2"}
	u := app.install(t, onSQLite(t))
	const warning, settings = `would lower the column "v" in 2 of 2 rows`, "follow: true, write: update"
	plan := func(text string) clitest.Result {
		return clitest.RunWithEnv(t, u.env, "flush", "plan", "-f", clitest.WriteFile(t, "f.yaml", text))
	}
	plan(fileOf("v:{id}", settings, "type: int64")).Assert(t, cli.ExitOK, warning, "")
	for _, remedy := range []string{fileOf("v:{id}", settings+", take: true", "type: int64, merge: add"), fileOf("v:{id}", settings, "type: int64, merge: max"), fileOf("v:{id}", settings, "type: int64, merge: replace")} {
		if r := plan(remedy); r.Code != cli.ExitOK || strings.Contains(r.Stdout, "WARNING") {
			t.Errorf("the plan of\n%s\n%s%s", remedy, r.Stdout, r.Stderr)
		}
	}
	_, log := flushFile(t, u.env, fileOf("v:{id}", settings, "type: int64"))
	assert.Contains(t, log, "in 2 of 2 rows", "the first run has not warned")
	u.wantRows("SELECT v FROM t ORDER BY id", "3, 1, 2, 2")
	u.redis.Do(t, "MSET", "v:1", "0", "v:2", "0", "v:3", "0")
	_, log = flushFile(t, u.env, fileOf("v:{id}", settings, "type: int64"))
	assert.NotContains(t, log, "would lower", "the second run has warned")
}

func TestPlanAndStatusNameASimilarKey(t *testing.T) {
	t.Parallel()
	for key, settings := range map[string]string{"shop_database_v:7": "take: true", `"v:7"`: "follow: true"} {
		t.Run(key, func(t *testing.T) {
			t.Parallel()
			u := application{tables: "CREATE TABLE t (id SERIAL, v text)", keys: "MSET " + key + " a rev:7 b"}.install(t, onSQLite(t))
			file := clitest.WriteFile(t, "f.yaml", fileOf("v:{id}", settings, "type: text")+"interval: 10ms\n")
			advice := regexp.MustCompile(`write keys: (".*") in the mapping`)
			pattern := advice.FindStringSubmatch(clitest.RunWithEnv(t, u.env, "flush", "plan", "-f", file).Stdout)
			if pattern == nil {
				t.Fatal("the plan has no advice")
			}
			worker := clitest.Start(t, u.env, "flush", "run", "-f", file, "--migrate")
			redistest.WaitFor(t, "status gives the advice", func() bool {
				clitest.RunWithEnv(t, u.env, "flush", "drain", "-f", file)
				return slices.Equal(advice.FindStringSubmatch(clitest.RunWithEnv(t, u.env, "flush", "status", "-f", file).Stdout), pattern)
			})
			worker.Stop()
			flushFile(t, u.env, strings.Replace(fileOf("v:{id}", settings, "type: text"), `"v:{id}"`, pattern[1], 1))
			u.wantRows("SELECT id, v FROM t", "7 a")
		})
	}
}

// The key of each case is parked with its advice. The file is then edited as that says, and the row arrives.
func TestAdviceForParkedKeysWorks(t *testing.T) {
	t.Parallel()
	cases := []struct{ declared, value, column, advice, edited, want string }{
		{"text", "a\xff", "type: text", "set invalid: replace", "type: text, invalid: replace", "a\ufffd"},
		{"integer", "", "type: int64", "set empty: null", "type: int64, empty: null", ""},
		{"integer", "None", "type: int64", `set nulls: ["None"]`, `type: int64, nulls: ["None"]`, ""},
		{"integer", "true", "type: int64", "use the type bool", "type: bool", "1"},
		{"text", "many", "type: int64", "use the type text", "type: text", "many"},
		{"numeric", "1.5", "type: int64", "such as decimal(p,s)", `type: "decimal(8,2)"`, "1.5"},
		{"numeric", "1.256", `type: "decimal(8,2)"`, "set scale: round", `type: "decimal(8,2)", scale: round`, "1.26"},
		{"numeric", "123.456", `type: "decimal(3,1)", scale: round`, "use a decimal(p,s) with a larger p", `type: "decimal(4,1)", scale: round`, "123.5"},
		{"text", "2026-01-02T03:00:00Z", "type: date", "use the type timestamp", "type: timestamp", "2026-01-02"},
		{"text", "1767322800000", "type: timestamp", "the type timestamp(ms)", `type: "timestamp(ms)"`, "2026-01-02"},
		{"text", "2026-01-02T03:00:00Z", `type: "timestamp(s)"`, "use the type timestamp", "type: timestamp", "2026-01-02"},
	}
	app, before, after := application{keys: "SET lone:1 a", tables: "CREATE TABLE lone (id SERIAL, v text)"}, "job: f\nmappings:\n", "job: f\nmappings:\n"
	const mapping = "  - {keys: \"%s:{id}\", source: string, take: true, table: %[1]s, write: %s, key: {id: int64}, columns: {v: {%s}}}\n"
	for i, c := range cases {
		table := fmt.Sprint("t", i)
		app.tables += fmt.Sprintf("; CREATE TABLE %s (id SERIAL, v %s)", table, c.declared)
		before, after = before+fmt.Sprintf(mapping, table, "upsert", c.column), after+fmt.Sprintf(mapping, table, "upsert", c.edited)
	}
	u := app.install(t, onSQLite(t))
	for i, c := range cases {
		u.redis.Do(t, "SET", fmt.Sprint("t", i, ":1"), c.value)
	}
	flushFile(t, u.env, before+fmt.Sprintf(mapping, "lone", "update", "type: text"))
	u.wantRows("SELECT count(*) FROM lockkeeper_parked WHERE mapping = 'lone' AND reason LIKE '%set write: upsert%'", "1")
	for i, c := range cases {
		reason := u.selectText(fmt.Sprintf("SELECT reason FROM lockkeeper_parked WHERE mapping = 't%d'", i))
		assert.Contains(t, reason, c.advice, c.value, c.column)
	}
	file := clitest.WriteFile(t, "f.yaml", after+fmt.Sprintf(mapping, "lone", "upsert", "type: text")+"interval: 10ms\n")
	worker := clitest.Start(t, u.env, "flush", "run", "-f", file)
	defer worker.Stop()
	worker.WaitForLog("term began")
	redistest.WaitFor(t, "nothing is parked", func() bool {
		clitest.RunWithEnv(t, u.env, "flush", "parked", "retry", "--all", "-f", file)
		clitest.RunWithEnv(t, u.env, "flush", "drain", "-f", file)
		return u.selectText("SELECT count(*) FROM lockkeeper_parked") == "0"
	})
	u.wantRows("SELECT v FROM lone", "a")
	for i, c := range cases {
		u.wantRows(fmt.Sprintf("SELECT id, substr(v, 1, 10) FROM t%d", i), "1 "+c.want)
	}
}
