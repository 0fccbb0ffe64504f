package flushcmd

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

func TestInitPrintsNoFileIfAFlagMustChange(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: articles + "; CREATE TABLE monthly (month date PRIMARY KEY, calls integer)",
		keys: `RPUSH mails {"body":"x","properties":{"delivery_tag":"1"}}; SADD tags a; XADD events 1-1 title a; ` +
			"XADD drained MAXLEN 0 1-1 title a; " +
			"HSET article:7 title x likes 1; MSET calls:2026-03 5 title:7 x n:7:likes 1 n:7:view_count 2 shop_database_pv:7 1",
	}.install(t, newSQLite(t))

	for _, tt := range []struct{ name, args, want string }{
		{name: "no meaning", args: "article:* --table articles", want: "--table articles --as copy"},
		{name: "placeholder from the listing", args: "article:* --table FILL_IN", want: "is a placeholder"},
		{name: "another library's queue", args: "mails --table articles --as queue", want: "belong to Celery"},
		{name: "set as deltas", args: "tags --table articles --as increments", want: "--as queue or --as copy"},
		{name: "text as totals", args: "title:* --table articles --as totals", want: "needs numbers"},
		{name: "unknown column", args: "title:* --table articles --column body --as copy", want: `"view_count"`},
		{name: "column for several values", args: "article:* --table articles --column id --as totals", want: "single value"},
		{name: "empty stream", args: "drained --table articles --as queue", want: "is empty"},
		{name: "unknown group", args: "events --table articles --as queue --group g", want: "no consumer group"},
		{name: "pattern for no member", args: "tags --each u:{id} --table articles --as copy", want: `such as "a"`},
		{name: "wildcard for columns", args: "n:*:* --table articles --as increments", want: "once per column"},
		{name: "prefix of a framework", args: "pv:* --table articles", want: "--keys 'shop_database_pv:*'"},
		{name: "month as a date", args: "calls:{month} --table monthly --as totals", want: "mapping with sql"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			result := fixture.runInit(strings.Fields("--keys " + tt.args)...)

			result.Assert(t, cli.ExitUsage, "", tt.want)
			assert.Equal(t, result.Stdout, "")
		})
	}
}

func TestInitRefusesAKeyWithDuplicateRows(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		fixture := application{tables: counters + ", (3, 'Post', 1, 50)", keys: "SET views:2 7"}.install(t, database)

		result := fixture.runInit("--keys", "views:{owner_id}", "--table", "counters", "--as", "increments")

		result.Assert(t, cli.ExitUsage, "", "can't identify one row")
		assert.Equal(t, result.Stdout, "")
	})
}

func TestInitListsNoCommandThatCreatesATable(t *testing.T) {
	t.Parallel()
	fixture := application{
		tables: articles + "; " + likes + "; CREATE TABLE api_usage (api_key text PRIMARY KEY, calls integer)",
		keys:   "MSET views:7 1 usage:key1 1; SADD post:1:likers 2; RPUSH notes a; HSET bull:mail:1 title x",
	}.install(t, newSQLite(t))

	list := fixture.runInit()

	for _, want := range []string{
		"--keys 'views:*' --table articles\n",
		"--keys 'usage:*' --table api_usage\n",
		"--keys 'post:*:likers' --table likes\n",
		"--keys notes --table FILL_IN\n",
		"these keys belong to Bull",
	} {
		list.Assert(t, cli.ExitOK, want, "")
	}
}
