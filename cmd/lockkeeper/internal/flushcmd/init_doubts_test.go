package flushcmd

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

const (
	users      = "CREATE TABLE users (id SERIAL, login varchar(9) NOT NULL); INSERT INTO users (login) VALUES ('ann'), ('bob'); "
	telemetry  = "CREATE TABLE telemetry (id SERIAL, device_id varchar(20) NOT NULL, celsius integer)"
	lastSeen   = "CREATE TABLE users (id SERIAL, login varchar(9) NOT NULL, seen_at timestamp NULL); INSERT INTO users VALUES (1, 'ann', '2026-03-02 08:00:00'), (2, 'bob', NULL)"
	dailySeen  = "HSET seen_at_2026-03-01 user_1 2026-03-01T08:00:00Z user_2 2026-03-01T09:00:00Z"
	seenLast   = "SELECT login FROM users WHERE seen_at IN ('2026-03-02 08:00:00', '2026-03-01 09:00:00') ORDER BY id"
	auditTrail = "CREATE TABLE audit (id SERIAL, kind varchar(9), created_at timestamp NOT NULL)"
)

// usageRecords has the rows of the organizations 1 to 3 under other ids.
func usageRecords(periodType, period string) string {
	return "CREATE TABLE usage_records (id SERIAL, org_id integer NOT NULL, period_start " + periodType + " NOT NULL, quantity integer NOT NULL, UNIQUE (org_id, period_start)); " +
		strings.ReplaceAll("INSERT INTO usage_records (org_id, period_start, quantity) VALUES (3, @, 70), (1, @, 1000), (2, @, 400)", "@", "'"+period+"'")
}

// fillBlanks runs init for a file that is not ready, and returns that with the replacements, which are pairs of texts.
// The other blanks get their first options.
func (u *newUser) fillBlanks(args, says string, replacements ...string) string {
	u.t.Helper()
	r := u.runInit(strings.Fields(args)...)
	u.t.Log(r.Stdout, r.Stderr)
	r.Assert(u.t, cli.ExitUsage, "# NOT READY", says)
	clitest.RunWithEnv(u.t, u.env, "flush", "check", "-f", clitest.WriteFile(u.t, "start.yaml", r.Stdout)).Assert(u.t, cli.ExitUsage, "", "FILL_IN")
	return fillFirstOptions(strings.NewReplacer(replacements...).Replace(r.Stdout))
}

func TestInitStartWorksOnceFilled(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, c := range []struct {
		application
		says  string
		fills []string
	}{
		{application{name: "a day that the keys lack", tables: "CREATE TABLE daily (id SERIAL, site_id integer NOT NULL, day date NOT NULL, pv integer NOT NULL, UNIQUE (site_id, day)); " +
			"INSERT INTO daily (site_id, day, pv) VALUES (5, '2026-01-01', 30)", keys: "MSET pv:1 3 pv:5 4", args: "--keys pv:* --table daily --as increments",
			query: "SELECT site_id, pv FROM daily ORDER BY day, site_id", want: "5 30, 1 3, 5 4"}, "identify the row", nil},
		{application{name: "the ID of an entry", tables: "CREATE TABLE hits (id varchar(20) PRIMARY KEY NOT NULL, url text)", keys: "XADD hits 1-1 url a",
			args: "--keys hits --table hits --as queue", query: "SELECT * FROM hits", want: "1-1 a"}, `required column "id"`, nil},
		{application{name: "a column without a value", tables: "CREATE TABLE visits (id SERIAL, site_id integer NOT NULL, url varchar(9))",
			keys: `RPUSH visits {"url":"/a","site":{"n":5}}`, args: "--keys visits --table visits --as queue", query: "SELECT site_id, url FROM visits", want: "5 /a"},
			`belongs in column "site_id"`, nil},
		{application{name: "most rows are missing", tables: articles, keys: "MSET views:1 3 views:2 4 views:7 5", args: "--keys views:{id} --table articles --as increments",
			query: articleCounts, want: "7 1005 10, 8 50 20"}, "be inserted (2 of 3", nil},
		{application{name: "a time of the entry", tables: auditTrail, keys: `RPUSH audit {"kind":"a","fired":1767225600}`, args: "--keys audit --table audit --as queue",
			query: "SELECT kind FROM audit WHERE created_at = '2026-01-01 00:00:00'", want: "a"},
			`belongs in column "created_at"`, nil},
		{application{name: "lower totals", tables: articles, keys: "MSET likes:7 1 likes:8 2", args: "--keys likes:* --table articles --as totals",
			query: articleCounts, want: "7 1000 10, 8 50 20"}, "would lower", nil},
		{application{name: "a field that equals its column", tables: "CREATE TABLE stats (id SERIAL, sold integer, shelf integer); INSERT INTO stats VALUES (1, 100, 3)",
			keys: "HSET stats:1 sold 5 shelf 3", args: "--keys stats:* --table stats --as increments", query: "SELECT sold, shelf FROM stats", want: "105 3"},
			`added to column "shelf"`, nil},
		{application{name: "amounts that may share a row", tables: orderLines + "; INSERT INTO order_lines (order_id, sku, qty) VALUES (1, 'a', 5)",
			keys: `RPUSH q {"order_id":1,"sku":"a","qty":2,"gift":true}`, args: "--keys q --table order_lines --as queue", query: "SELECT qty FROM order_lines", want: "7"},
			"may be deltas", nil},
		{application{name: "a cart with notes", tables: carts + "(1, 'b', 1, 'gift')", keys: "HSET cart:1 a 1", args: "--keys cart:* --table cart_items --column quantity --as copy",
			query: "SELECT sku FROM cart_items", want: "a"}, `lose "note"`, []string{"#   keep", "#   delete"}},
		{application{name: "times of several days", tables: lastSeen, keys: dailySeen, args: "--keys seen_at_* --table users --as copy", query: seenLast, want: "ann, bob"},
			"an older one may be written last", nil},
		{application{name: "a copy with a constant", tables: "CREATE TABLE likes (post_id integer, user_id integer, via varchar(9) NOT NULL, PRIMARY KEY (post_id, user_id))",
			keys: "SADD post:1:likers 12", args: "--keys post:{post_id}:likers --each {user_id} --table likes --as copy", query: "SELECT * FROM likes", want: "1 12 web"},
			`required column "via"`, []string{`"-"`, "web"}},
		{application{name: "a copy that keeps a stored value", tables: "CREATE TABLE cart_items (user_id integer, sku varchar(9), quantity integer, via varchar(9) NOT NULL, PRIMARY KEY (user_id, sku)); " +
			"INSERT INTO cart_items VALUES (1, 'a', 1, 'web')", keys: "HSET cart:1 a 2", args: "--keys cart:* --table cart_items --column quantity --as copy", query: "SELECT quantity, via FROM cart_items", want: "2 web"},
			`required column "via"`, nil},
		{application{name: "likers of only some posts", tables: likes + ", (2, 14)", keys: "SADD post:1:likers 12", args: "--keys post:*:likers --table likes --as copy",
			query: "SELECT user_id FROM likes ORDER BY 1", want: "11, 12, 14"}, "have no entry", nil},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, func(t *testing.T, database storetest.Database) {
				u := c.install(t, database)
				flushFile(t, u.env, u.fillBlanks(c.args, c.says, c.fills...))
				u.wantRows(c.query, c.want)
			})
		})
	}
}

func TestInitTellsTheTruthAboutItsFile(t *testing.T) {
	t.Parallel()
	u := application{
		tables: articles + "; CREATE TABLE bills (id SERIAL, org_id integer, period char(7), calls integer, UNIQUE (org_id, period)); " +
			"CREATE TABLE posts (id SERIAL, user_id integer, views integer); INSERT INTO posts VALUES (1, 1, 10)",
		keys: "SADD likes:7 11 12; MSET calls:1:2026-03 5 views:1 15",
	}.install(t, onSQLite(t))
	run := func(args string) clitest.Result { return u.runInit(strings.Fields(args + " --as totals")...) }
	run("--keys likes:* --table articles").Assert(t, cli.ExitUsage, "", "can't write the size of a set")
	run("--keys likes:{id} --table articles --column likes").Assert(t, cli.ExitUsage, "", "can't write the size of a set")
	run("--keys views:* --table posts").Assert(t, cli.ExitUsage, "", "could also match")
	if r := u.runInit("--keys", "calls:{org_id}:{period}", "--table", "bills"); r.Code != cli.ExitOK || strings.Contains(r.Stdout, "WARNING") {
		t.Errorf("want a file without a warning:\n%s%s", r.Stdout, r.Stderr)
	}
}

func TestInitKeepsTheMeaning(t *testing.T) {
	t.Parallel()
	u := application{tables: articles + "; " + carts + "(1, 'b', 1, NULL)", keys: "MSET views:2026-03:7 1200 likes:7 1 views:7 1000; RPUSH log a; HSET cart:1 a 1; HSET a:7 title x"}.install(t, onSQLite(t))
	for _, args := range []string{
		"--keys views:*:* --table articles --as totals", "--keys likes:* --table articles --as totals", "--keys log --table articles --as totals",
		"--keys cart:* --table cart_items --as totals", "--keys views:* --table articles --as increments", "--keys a:* --table articles --as increments",
		"--keys views:*:* --table articles --as queue", "--as copy",
	} {
		r, words := u.runInit(strings.Fields(args)...), strings.Fields(args)
		for _, command := range commandsIn(r.Stdout + r.Stderr) {
			if !slices.Contains(command, words[len(words)-1]) {
				t.Errorf("init %s prints a command with another meaning: %q", args, command)
			}
		}
	}
}

func TestInitAndPlanNameLostFields(t *testing.T) {
	t.Parallel()
	for keys, lost := range map[string]string{
		`RPUSH q {"kind":"a","meta":{"x":1},"gone":null,"user":{"id":7,"name":"b"}}`: `"meta", "gone", "user.name";`,
		`XADD q 1-1 kind a data {"user_id":7,"n":1} id 9`:                            `"data.n", "id";`,
		`RPUSH q {"shop":1,"items":[{"kind":"a","user_id":7,"price":2}]}`:            `"shop", "items.price";`,
	} {
		u := application{tables: "CREATE TABLE t (id SERIAL, kind text, user_id integer)", keys: keys}.install(t, onSQLite(t))
		want := "are lost, because take removes them from Redis and no column stores them: " + lost
		file := u.runInit("--keys", "q", "--table", "t", "--as", "queue")
		file.Assert(t, cli.ExitOK, want, "Review these warnings")
		clitest.RunWithEnv(t, u.env, "flush", "plan", "-f", clitest.WriteFile(t, "f.yaml", file.Stdout)).Assert(t, cli.ExitOK, want, "")
	}
}

func TestInitNamesLostFieldsInAStart(t *testing.T) {
	t.Parallel()
	u := application{tables: auditTrail, keys: `RPUSH q {"kind":"a","fired":1767225600,"meta":true}`}.install(t, onSQLite(t))
	u.runInit("--keys", "q", "--table", "audit", "--as", "queue").Assert(t, cli.ExitUsage, "These fields are lost", "FILL_IN")
}

func TestInitTriesItsFile(t *testing.T) {
	t.Parallel()
	u := application{tables: "CREATE TABLE t (id SERIAL, a integer, b integer, c integer)", keys: `RPUSH q {"a":"x","b":1,"c":1} {"a":1,"b":"x","c":1} {"a":1,"b":1,"c":"x"}`}.install(t, onSQLite(t))
	u.fillBlanks("--keys q --table t --as queue", "would park 3 of 3 entries")

	u = application{tables: "CREATE TABLE t (id SERIAL, a integer NOT NULL, b integer)", keys: `RPUSH q {"a":1,"b":1} {"b":2} {"a":null,"b":3}`}.install(t, onSQLite(t))
	u.fillBlanks("--keys q --table t --as queue", "would park 2 of 3 entries")
}

func TestInitWarnsOfTheTimeZone(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Installed(), func(t *testing.T, database storetest.Database) {
		if database.Kind != sqlfence.Postgres {
			t.Skip("only PostgreSQL has a zone for each database")
		}
		u := application{tables: auditTrail, keys: `RPUSH audit {"kind":"a","created_at":"2026-01-01T00:00:00Z"}`}.install(t, database)
		storetest.Exec(t, u.db, "ALTER DATABASE "+u.selectText("SELECT current_database()")+" SET timezone = 'Asia/Tokyo'")
		u.runInit("--keys", "audit", "--table", "audit", "--as", "queue").Assert(t, cli.ExitOK, "Asia/Tokyo", "Review these warnings")
	})
}

func TestInitLetsTheRowsDecide(t *testing.T) {
	t.Parallel()
	pairs := application{keys: "HSET liked 71::1501 0 73::1503 1",
		tables: "CREATE TABLE post_like (id varchar(32) PRIMARY KEY NOT NULL, post_id varchar(32) NOT NULL, user_id varchar(32) NOT NULL, status integer NOT NULL); " +
			"INSERT INTO post_like VALUES ('a', '1501', '71', 1)"}
	owned := application{keys: "HSET snippets_views 1 5 2 9 3 1",
		tables: "CREATE TABLE snippets (id SERIAL, title text NOT NULL, views integer, owner_id integer); INSERT INTO snippets VALUES (1, 'a', 100, 2), (2, 'b', 4, 1), (3, 'c', 0, 1)"}
	days := application{keys: "MSET 2026-12-24 30 2026-12-25 8",
		tables: "CREATE TABLE counters (id SERIAL, date date, count integer); INSERT INTO counters VALUES (1, '2026-12-24', 30)"}
	for _, c := range []struct {
		name string
		application
		args       string
		exit       int
		file, says string
	}{
		{"one number of two falls", application{tables: articles, keys: "MSET likes:7 11 likes:8 2"}, "--keys likes:* --table articles", cli.ExitUsage, "", "in 1 of 2 rows"},
		{"the rows show the order", pairs, "--keys liked --table post_like", cli.ExitUsage, "", `"user_id" = "71" and "post_id" = "1501"`},
		{"a queue whose entry has a row", pairs, "--keys liked --table post_like --as queue", cli.ExitUsage, "", "{user_id}::{post_id}"},
		{"a plural before the id", application{keys: "SADD reasons/1 1 2",
			tables: "CREATE TABLE reasons (id SERIAL); CREATE TABLE links (reason_id integer, post_id integer, PRIMARY KEY (reason_id, post_id))"},
			"--keys reasons/* --table links", cli.ExitUsage, "", "reasons/{reason_id}"},
		{"days without an index", days, "--keys * --table counters --as totals", cli.ExitUsage, "", "no unique index"},
		{"a key with several rows", owned, "--keys snippets_views --each {owner_id} --table snippets --as increments", cli.ExitUsage, "", "several rows have the same"},
		{"a column that lacks and repeats ids", owned, "--keys snippets_views --table snippets --as increments", cli.ExitUsage, "", `"owner_id" could also match`},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			c.install(t, onSQLite(t)).runInit(strings.Fields(c.args)...).Assert(t, c.exit, c.file, c.says)
		})
	}
}
