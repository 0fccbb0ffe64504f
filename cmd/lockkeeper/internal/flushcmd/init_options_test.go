package flushcmd

import (
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// pasteFirstOptions is like takeFirstOptions, but also copies options that still contain a blank. It returns the last
// config file and everything that init printed.
func (f *initFixture) pasteFirstOptions(args []string) (file, output string) {
	for range maxInitRuns {
		result := f.runInit(args...)
		file = result.Stdout
		output += result.Stdout + result.Stderr
		commands := commandsIn(result.Stderr)
		if len(commands) == 0 {
			break
		}
		args = commands[0]
	}

	file = askingForName.ReplaceAllString(file, "# Replace FILL_IN with one of these:")
	return fillFirstOptions(file), commentBreak.ReplaceAllString(output, " ")
}

var askingForName = regexp.MustCompile(`# The sample doesn't show which is correct.*`)

// A user who always copies the first option gets wantRows or, in cases without a query, no config file that runs.
// Here, wantText is a regular expression.
func TestInitFirstOptionsDoNoHarm(t *testing.T) {
	testcost.Long(t, "the test that follows each of init's first options")
	t.Parallel()
	const moments = "CREATE TABLE moments (id SERIAL, body text, level integer, views integer); " +
		"INSERT INTO moments VALUES (1, 'a', 3, 5), (2, 'b', 3, 5), (3, 'edited', 4, 5)"
	const cached = `RPUSH m {"id":1,"body":"a","level":3,"views":6} {"id":2,"body":"b","level":3,"views":7} ` +
		`{"id":3,"body":"c","level":3,"views":8}`
	for _, app := range []application{
		{name: "the owner that the keys name",
			tables: "CREATE TABLE board_count (id SERIAL, board_id integer UNIQUE, views integer); " +
				"INSERT INTO board_count VALUES (1, 2, 20), (2, 1, 10)",
			keys: "HSET board:count:1 views 1", args: "board:count:* --table board_count --as increments",
			query: "SELECT views FROM board_count ORDER BY board_id", wantRows: "11, 20"},
		{name: "two columns with the ids",
			tables: "CREATE TABLE quotas (id SERIAL, org_id integer, used integer); " +
				"INSERT INTO quotas VALUES (1, 2, 20), (2, 1, 10)",
			keys: "SET quota:1:used 5", args: "quota:*:used --table quotas --as increments",
			wantText: `"org_id" = "1"(?s:.*)FILL_IN is a placeholder`},
		{name: "no evidence for any column", tables: articles, keys: "SET n:7 3",
			args: "n:{id} --table articles --as increments", wantText: `"1000" in the table, "3" in Redis`},
		{name: "a wrapped row", tables: "CREATE TABLE trades (market text, user_id text, other_user_id text)",
			keys: `RPUSH q {"Insert":{"market":"m","other_user_id":"b","user_id":"a"}}`,
			args: "q --table trades --as queue", query: "SELECT * FROM trades", wantRows: "m a b"},
		{name: "ids that a unique column has",
			tables: "CREATE TABLE votes (id text NOT NULL UNIQUE, vote text NOT NULL); " +
				"INSERT INTO votes VALUES ('ann', 'a')",
			keys: `RPUSH q {"voter_id":"ann","vote":"b"} {"voter_id":"bob","vote":"a"} {"voter_id":"bob","vote":"c"}`,
			args: "q --table votes --as queue", wantText: "insert each entry as a new row",
			query: "SELECT * FROM votes ORDER BY id", wantRows: "ann b, bob c"},
		{name: "two times",
			tables: "CREATE TABLE calls (line text, began timestamp NOT NULL, ended timestamp NOT NULL)",
			keys:   `RPUSH q {"line":"a","t1":1767225600,"t2":1767225660}`, args: "q --table calls --as queue",
			wantText: `field "t2", such as "1767225660"`},
		{name: "a name that is only alike", tables: products, keys: "HSET product:1 sold 101 old_price 3",
			args: "product:* --table products --as copy", wantText: "OVERWRITES"},
		{name: "a snowflake id",
			tables: "CREATE TABLE records (id bigint PRIMARY KEY, views integer, finish_time timestamp); " +
				"INSERT INTO records VALUES (1582977529589854843, 1, NULL)",
			keys:  `HSET record:1585170299127610270 18 {"id":1582977529589854843,"views":2}`,
			args:  "record:* --table records --as totals",
			query: "SELECT views FROM records WHERE finish_time IS NULL", wantRows: "2"},
		{name: "a day of the year",
			tables: "CREATE TABLE stats (guild_id integer, t date, joins integer, PRIMARY KEY (guild_id, t))",
			keys:   "ZADD joins:2026:361 5 77", args: "joins:*:* --table stats --as increments",
			wantText: "This layout needs"},
		{name: "objects as a queue", tables: "CREATE TABLE viewers (id SERIAL, seconds integer)",
			keys: `SET viewer:a {"seconds":5}`, args: "viewer:* --table viewers --as queue",
			wantText: "REMOVES entries"},
		{name: "a list that expires", tables: orderEvents, keys: `RPUSH q {"kind":"a"}; EXPIRE q 86400`,
			args: "q --table order_events", wantText: "have a TTL"},
		{name: "a cache as a queue", tables: moments, keys: cached, args: "m --table moments",
			wantText: "already in the table"},
		{name: "a cache as a copy", tables: moments, keys: cached, args: "m --table moments --as copy",
			query: "SELECT * FROM moments WHERE id = 3", wantRows: "3 edited 4 8"},
		{name: "a total that was reset", tables: articles, keys: "MSET likes:7 11 likes:8 1",
			args: "likes:* --table articles", query: articleCounts, wantRows: "7 1000 11, 8 50 20"},
	} {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			fixture := app.install(t, newSQLite(t))

			file, output := fixture.pasteFirstOptions(strings.Fields("--keys " + app.args))

			t.Log(output)
			assertMatches(t, output, app.wantText)
			if app.query != "" {
				flushFile(t, fixture.env, file)
				fixture.assertRows(app.query, app.wantRows)
			} else if file != "" {
				fixture.runWithConfig("check", file).Assert(t, cli.ExitUsage, "", "FILL_IN is a placeholder")
			}
		})
	}
}

func TestInitListsWholePatternsWithoutAMeaning(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: orderEvents,
		keys:   "MSET shop::1:post_7_likes 1 plays:7:US 1 plays:7:VN 1; RPUSH order_events a",
	}.install(t, newSQLite(t))

	list := fixture.runInit()

	for _, want := range []string{"'shop::1:post_*_likes'", "'plays:*:*'", "--table order_events\n"} {
		list.Assert(t, cli.ExitOK, want, "")
	}
}

func TestInitNeedsSQLForAnArray(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		if database.Kind != sqlfence.Postgres {
			t.Skip("only PostgreSQL has arrays")
		}
		fixture := application{
			tables: "CREATE TABLE t (id SERIAL, tags varchar[], sizes integer[])",
			keys:   `RPUSH q {"tags":["a","b"],"sizes":[1]} {"tags":null,"sizes":[]}`,
		}.install(t, database)

		fixture.runInit("--keys", "q", "--table", "t", "--as", "queue").
			Assert(t, cli.ExitUsage, "", `column "tags" is an array`)
	})
}
