package flushcmd

import (
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

const counters = "CREATE TABLE counters (id SERIAL, owner_type varchar(9) NOT NULL, owner_id integer NOT NULL, " +
	"views integer NOT NULL); " +
	"INSERT INTO counters VALUES (1, 'User', 1, 100), (2, 'User', 2, 20)"

func TestInitNeedsEvidence(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const (
		essays = "CREATE TABLE posts (id SERIAL, body text NOT NULL, views integer, likes integer, " +
			"updated_at timestamp); " +
			"INSERT INTO posts VALUES (1, 'a', 10, 2, NULL), (2, 'b', 5, 1, NULL)"
		people = "CREATE TABLE people (id SERIAL, town text, job text); " +
			"INSERT INTO people VALUES (1, 'a', 'x'), (2, 'b', 'x'), (3, 'c', 'x'), (4, 'd', 'x'), (5, 'e', 'x')"
		cities = "HSET p:1 city a; HSET p:2 city b; HSET p:3 city c; HSET p:4 city d; HSET p:5 city "
		items  = "CREATE TABLE cart_items (cart_id integer, sku text, quantity integer, " +
			"PRIMARY KEY (cart_id, sku)); INSERT INTO cart_items VALUES (1, 'a', 1), (2, 'b', 1)"
		baskets = "HSET cart:1 a 2; HSET cart:2 b 3"
		details = `CREATE TABLE users (id SERIAL, details json, seen integer); ` +
			`INSERT INTO users VALUES (1, '{"at":1,"verified":false}', 1767225600)`
		notes = "CREATE TABLE notes (id SERIAL, author_id integer, views integer); " +
			"INSERT INTO notes VALUES (1, 1, 90), (2, 1, 90), (3, 1, 90), (4, 1, 90), (5, 1, 90)"
		reads  = "MSET note:1:views 1 note:2:views 1 note:3:views 1 note:4:views 1 note:5:views 1"
		visits = "CREATE TABLE t (id SERIAL, last_seen text); INSERT INTO t VALUES (1, "
		votes  = `CREATE TABLE t (id SERIAL, votes json); ` +
			`INSERT INTO t VALUES (1, '{"up":35,"down":4}'), (2, '{"up":7,"down":9}')`
		ticks = "CREATE TABLE ticks (symbol text, trade_price real)"
	)
	for _, tt := range []struct {
		name, tables, keys, args string
		code                     int
		want, unwanted           string // in stdout and stderr together
	}{
		{name: "required text column", tables: essays, keys: "HSET post:1 views 14",
			args: "post:* --table posts --as totals", code: cli.ExitOK, want: "views: 10 -> 14", unwanted: "body: "},
		{name: "updated_at is only suggested",
			tables: essays, keys: "SET views:1 4", args: "views:* --table posts --as increments",
			code: cli.ExitOK, want: "# updated_at: {type: timestamp, default: now}", unwanted: "\n      updated_at"},
		{name: "interval instead of follow",
			tables: essays, keys: "SET views:1 4", args: "views:* --table posts --as increments",
			code: cli.ExitOK, want: "\ninterval: 10s", unwanted: "\n    follow"},
		{name: "deleted rows", tables: essays, keys: "SET views:1 4", args: "views:* --table posts --as increments",
			code: cli.ExitOK, want: "# no_row: drop", unwanted: "upsert"},
		{name: "another kind of views", tables: essays, keys: "SET unique_views:1 4",
			args: "unique_views:* --table posts --as increments",
			code: cli.ExitUsage, want: "--column views", unwanted: "mappings"},
		{name: "a total that can decrease", tables: essays, keys: "MSET likes:1 3 likes:2 4",
			args: "likes:* --table posts --as totals", code: cli.ExitUsage, want: "likes: FILL_IN", unwanted: "-> 3"},
		{name: "keys that were never reset", tables: essays,
			keys: "HSET post:1 views 14 likes 3; HSET post:2 views 6 likes 2", args: "post:* --table posts --as totals",
			code: cli.ExitOK, want: "likes: 2 -> 3", unwanted: "FILL_IN"},
		{name: "keys that expire", tables: essays,
			keys: "HSET post:1 views 14 likes 3; HSET post:2 views 6 likes 2; EXPIRE post:2 86400",
			args: "post:* --table posts --as totals", code: cli.ExitUsage, want: "likes: FILL_IN", unwanted: "-> 3"},
		{name: "a total that Redis may only cache", tables: essays,
			keys: "HSET post:1 views 14 likes 2; HSET post:2 views 6 likes 1", args: "post:* --table posts --as totals",
			code: cli.ExitUsage, want: "likes: FILL_IN", unwanted: "-> "},
		{name: "rows that agree", tables: people, keys: cities + "e", args: "p:{id} --table people --as copy",
			code: cli.ExitOK, want: "town: {type: text, field: city}", unwanted: "job: {"},
		{name: "a row that differs", tables: people, keys: cities + "f", args: "p:{id} --table people --as copy",
			code: cli.ExitUsage, want: "no field of", unwanted: "field: city"},
		{name: "a renamed field", tables: people, keys: cities + "f", args: "p:{id} --table people --as copy",
			code: cli.ExitUsage, want: `set each column's "field"`, unwanted: "This layout needs"},
		{name: "names that are only alike",
			tables: "CREATE TABLE posts (id SERIAL, views integer, comment text, author_id text, published_at text); " +
				"INSERT INTO posts (id) VALUES (1)",
			keys: "HSET post:1 views 3 comments 5 author Ann published true", args: "post:* --table posts --as copy",
			code: cli.ExitUsage, want: "author_id: FILL_IN", unwanted: "\n      comment"},
		{name: "a field that its column can't store", tables: ticks,
			keys: `RPUSH q {"symbol":"a","trade_price":"n/a"}`, args: "q --table ticks --as queue",
			code: cli.ExitUsage, want: "discard unmapped data", unwanted: "\n      trade_price"},
		{name: "a field that would be lost", tables: ticks, keys: `RPUSH q {"symbol":"a","p":1.5}`,
			args: "q --table ticks --as queue",
			code: cli.ExitUsage, want: "# trade_price: {type: float64, field: p}", unwanted: "\n      trade_price"},
		{name: "several kinds of owners", tables: counters, keys: "SET views:2 1",
			args: "views:{owner_id} --table counters --as increments",
			code: cli.ExitUsage, want: `{owner_id: int64, owner_type: {type: text, constant: "User"}}`, unwanted: "-> "},
		{name: "the kind that the keys name", tables: counters + ", (3, 'Post', 9, 0)", keys: "SET post:2:views 1",
			args: "post:*:views --column views --table counters --as increments",
			code: cli.ExitUsage,
			want: "of these:\n    #   {owner_id: int64, owner_type: {type: text, constant: \"Post\"}}", unwanted: "-> "},
		{name: "a count of something",
			tables: "CREATE TABLE t (id SERIAL, count integer, hits integer); INSERT INTO t VALUES (1, 50, 0)",
			keys:   "SET shop:view:count:1 3", args: "shop:view:count:* --table t --as increments",
			code: cli.ExitUsage, want: "--column hits", unwanted: "mappings"},
		{name: "the likes of something else", tables: essays, keys: "SET post:comment:likes:1 3",
			args: "post:comment:likes:* --table posts --as increments",
			code: cli.ExitUsage, want: "which column", unwanted: "mappings"},
		{name: "an unknown word before the name", tables: essays, keys: "SET daily:views:1 3",
			args: "daily:views:* --table posts --as totals",
			code: cli.ExitUsage, want: "--column views", unwanted: "mappings"},
		{name: "an unknown word before the id", tables: people, keys: cities + "e",
			args: "p:* --table people --as copy", code: cli.ExitUsage, want: "--keys 'p:{id}'", unwanted: "mappings"},
		{name: "views that may be increments", tables: essays, keys: "SET views:1 14", args: "views:* --table posts",
			code: cli.ExitUsage, want: "--as increments", unwanted: "mappings"},
		{name: "no row is missing",
			tables: "CREATE TABLE t (work_id integer PRIMARY KEY, hits integer); INSERT INTO t VALUES (1, 5)",
			keys:   "SET hits:1 2", args: "hits:* --table t --as increments",
			code: cli.ExitOK, want: "write: update", unwanted: "upsert"},
		{name: "a candidate key that matches no row",
			tables: "CREATE TABLE users (id SERIAL, invite_user_id integer, bytes integer); " +
				"INSERT INTO users VALUES (1, NULL, 5)",
			keys: "HSET bytes 1 2", args: "bytes --table users --as increments",
			code: cli.ExitUsage, want: "applies:\n  # \"id\"", unwanted: "mappings"},
		{name: "events that would share a row",
			tables: "CREATE TABLE t (uuid varchar(36) PRIMARY KEY NOT NULL, lat integer)",
			keys:   `ZADD device:a 1 {"lat":1} 2 {"lat":2}`, args: "device:* --table t --as queue",
			code: cli.ExitUsage, want: `generated value for "uuid"`, unwanted: "identify the row"},
		{name: "no key to offer", tables: "CREATE TABLE t (id SERIAL, a integer, b integer, c integer)",
			keys: "HSET thumbs:x 1:2 1; HSET thumbs:y 1:2 1", args: "thumbs:* --table t --as queue",
			code: cli.ExitUsage, want: "This layout needs", unwanted: "mappings"},
		{name: "a cached text among increments", tables: essays, keys: "HSET post:1 views 2 body old",
			args: "post:* --table posts --as increments", code: cli.ExitOK, want: "# body: text", unwanted: "-> \"old"},
		{name: "numbers for a text column", tables: essays, keys: "HSET post:1 body 1; HSET post:2 body 2",
			args: "post:* --table posts --as copy",
			code: cli.ExitUsage, want: "numbers, but the column has text", unwanted: "-> "},
		{name: "a counter without --as", tables: essays, keys: "SET likes:1 2", args: "likes:* --table posts",
			code: cli.ExitUsage, want: "likes: FILL_IN", unwanted: "-> "},
		{name: "a field that is always null", tables: ticks, keys: `RPUSH q {"symbol":"a","trade_price":null}`,
			args: "q --table ticks --as queue", code: cli.ExitOK, want: "trade_price: float64", unwanted: "lost"},
		{name: "a total is not offered a text column",
			tables: "CREATE TABLE t (id SERIAL, name text, chats integer); INSERT INTO t VALUES (1, 'a', 2)",
			keys:   "SET n:1 03", args: "n:{id} --table t --as totals",
			code: cli.ExitUsage, want: `"chats" stores`, unwanted: `"name" stores`},
		{name: "a part that no column needs",
			tables: "CREATE TABLE posts (post_id SERIAL, post_type text, views integer); " +
				"INSERT INTO posts VALUES (1, 'a', 2)",
			keys: "HSET views 1:9 3", args: "views --table posts --as increments",
			code: cli.ExitUsage, want: "--each '{post_id}:{part2}'", unwanted: "constant"},
		{name: "a change late in the sample", tables: people,
			keys: "HSET p:1 town q; HSET p:2 town q; HSET p:3 town q; HSET p:4 town q; HSET p:5 town e job y",
			args: "p:{id} --table people --as copy", code: cli.ExitOK, want: `job: "x" -> "y"`, unwanted: "FILL_IN"},
		{name: "the key whose rows are close",
			tables: "CREATE TABLE t (id SERIAL, nr integer, hits integer); " +
				"INSERT INTO t VALUES (1, 2, 20), (2, 3, 30), (3, 4, 40), (4, 5, 50), (5, 6, 60), (6, 1, 10)",
			keys: "MSET hits:2 21 hits:3 31 hits:4 41 hits:5 51 hits:6 61", args: "hits:* --table t --as totals",
			code: cli.ExitUsage, want: "applies:\n  # \"nr\"", unwanted: "mappings"},
		{name: "a part with the name of another owner", tables: items, keys: baskets,
			args: "cart:{user_id} --each {sku} --column quantity --table cart_items --as copy",
			code: cli.ExitUsage, want: `placeholder is named "user_id"`, unwanted: "cart:{cart_id}"},
		{name: "an owner that has an owner",
			tables: items + "; CREATE TABLE carts (id SERIAL, user_id integer); INSERT INTO carts VALUES (1, 1), (2, 2)",
			keys:   baskets, args: "cart:* --column quantity --table cart_items --as copy",
			code: cli.ExitUsage, want: `table "carts", column "user_id"`, unwanted: "cart:{cart_id}"},
		{name: "a prefix that names another owner", tables: items, keys: "HSET user:1 a 2; HSET user:2 b 3",
			args: "user:* --column quantity --table cart_items --as copy",
			code: cli.ExitUsage, want: `the word "user"`, unwanted: "mappings"},
		{name: "missing rows without an index",
			tables: "CREATE TABLE t (id SERIAL, user_id integer, views integer); INSERT INTO t VALUES (1, 7, 1)",
			keys:   "MSET views:7 2 views:8 2", args: "views:{user_id} --table t --as totals",
			code: cli.ExitUsage, want: "add a unique index", unwanted: "upsert"},
		{name: "an unlike as a value", tables: likes, keys: "HSET l 1:11 1 1:12 2",
			args: "l --each {post_id}:{user_id} --table likes --as queue",
			code: cli.ExitUsage, want: `"value" with "1", "2"`, unwanted: "-> "},
		{name: "an unlike as a field", tables: likes,
			keys: `RPUSH q {"post_id":1,"user_id":11,"on":true} {"post_id":1,"user_id":12,"on":false}`,
			args: "q --table likes --as queue", code: cli.ExitUsage, want: `"on" with "false", "true"`, unwanted: "-> "},
		{name: "an action among counted entries", tables: essays, keys: `RPUSH likes {"post_id":1,"action":"like"}`,
			args: "likes --table posts --as increments",
			code: cli.ExitUsage, want: `"action" with "like"`, unwanted: "-> "},
		{name: "a direction in the name", tables: essays, keys: "MSET v:1:up 3 v:1:down 2",
			args: "v:{id}:{way} --column likes --table posts --as increments",
			code: cli.ExitUsage, want: `"way" with "down", "up"`, unwanted: "-> "},
		{name: "a field with other ids", tables: essays, keys: `RPUSH likes {"parent_post_id":1}`,
			args: "likes --table posts --as increments", code: cli.ExitUsage, want: "same kind of ID", unwanted: "-> "},
		{name: "times that differ",
			tables: "CREATE TABLE t (id SERIAL, born timestamp); INSERT INTO t VALUES (1, '2020-01-01 00:00:00')",
			keys:   "HSET a 1 2026-01-01T00:00:00Z", args: "a --each {id} --table t --as copy",
			code: cli.ExitUsage, want: `"2020-01-01 00:00:00" in the table`, unwanted: "mappings"},
		{name: "a number that lives in Redis",
			tables: "CREATE TABLE t (id SERIAL, stock integer); " +
				"INSERT INTO t VALUES (1, 9), (2, 9), (3, 9), (4, 9), (5, 9), (6, 9), (7, 9), (8, 9), (9, 9), " +
				"(10, 9), (11, 9)",
			keys: `HSET s 1 {"stock":9} 2 {"stock":9} 3 {"stock":9} 4 {"stock":9} 5 {"stock":9} 6 {"stock":9} ` +
				`7 {"stock":8} 8 {"stock":8} 9 {"stock":8} 10 {"stock":8} 11 {"stock":8}`,
			args: "s --each {id} --table t --as copy",
			code: cli.ExitUsage, want: "of these:\n      #   int64", unwanted: "-> "},
		{name: "no unlike so far", tables: likes, keys: "SET l:1:11 1", args: "l:{post_id}:{user_id} --table likes",
			code: cli.ExitUsage, want: "no column for the value", unwanted: "mappings"},
		{name: "no unlike in a queue so far", tables: likes, keys: "HSET l 1:11 1 1:12 1",
			args: "l --each {post_id}:{user_id} --table likes --as queue",
			code: cli.ExitUsage, want: `"value" with "1"`, unwanted: "-> "},
		{name: "a flag that is true so far", tables: likes, keys: `RPUSH q {"post_id":1,"user_id":11,"on":true}`,
			args: "q --table likes --as queue", code: cli.ExitUsage, want: `"on" with "true"`, unwanted: "-> "},
		{name: "Unix times in a text column", tables: visits + "'1767225600')", keys: "SET t:1:last_seen 1767225660",
			args: "t:{id}:last_seen --table t",
			code: cli.ExitOK, want: `"1767225600" -> "1767225660"`, unwanted: "timestamp"},
		{name: "Unix times in other rows", tables: visits + "'1767225600')",
			keys: `RPUSH q {"last_seen":1767225660}`, args: "q --table t --as queue",
			code: cli.ExitOK, want: "last_seen: text", unwanted: "timestamp"},
		{name: "times in an unknown format", tables: visits + "'1 Jan 2026')", keys: "SET t:1:last_seen 1767225660",
			args: "t:{id}:last_seen --table t", code: cli.ExitUsage, want: `such as "1 Jan 2026"`, unwanted: "-> "},
		{name: "numbers for stored JSON", tables: votes, keys: "HSET v:1 up 1 down 1",
			args: "v:{id} --column votes --table t", code: cli.ExitUsage, want: "--as increments", unwanted: "mappings"},
		{name: "another member in each entry", tables: votes, keys: "HSET v:1 up 1; HSET v:2 down 1",
			args: "v:{id} --column votes --table t --as copy",
			code: cli.ExitUsage, want: `lose "down", "up"`, unwanted: "-> "},
		{name: "a flag", tables: "CREATE TABLE t (id SERIAL, status integer); INSERT INTO t VALUES (1, 1), (2, 0)",
			keys: "HSET status 1 0 2 1", args: "status --each {id} --table t",
			code: cli.ExitUsage, want: "--as queue", unwanted: "--as totals"},
		{name: "a duration", tables: "CREATE TABLE t (url text, response_time integer NOT NULL)",
			keys: `RPUSH q {"url":"a","duration":25}`, args: "q --table t --as queue",
			code: cli.ExitUsage, want: "field: duration", unwanted: "-> "},
		{name: "a text id of a new row", tables: "CREATE TABLE t (id varchar(40) PRIMARY KEY NOT NULL, url text)",
			keys: "XADD q 1-1 url a", args: "q --table t --as queue",
			code: cli.ExitUsage, want: "id: FILL_IN", unwanted: "a fixed value"},
		{name: "a field that the sample lacks", tables: ticks, keys: `RPUSH q {"symbol":"a"}`,
			args: "q --table ticks --as queue",
			code: cli.ExitOK, want: `WARNING: Inserted rows will have NULL in "trade_price"`, unwanted: "FILL_IN"},
		{name: "a star between two parts", tables: essays, keys: "HSET views 1*7 3",
			args: "views --each {id}*{hour} --table posts --as increments",
			code: cli.ExitOK, want: "views: 10 -> 13", unwanted: "FILL_IN"},
		{name: "a time before the stored one", tables: details, keys: "SET user:1:seen 1767225500",
			args: "user:*:seen --table users",
			code: cli.ExitUsage, want: `"seen" keep the latest time? At least one row is newer`, unwanted: "-> "},
		{name: "a copy of positions that decrease",
			tables: "CREATE TABLE t (id SERIAL, position integer); INSERT INTO t VALUES (1, 50), (2, 60), (3, 70)",
			keys:   "MSET position:1 7 position:2 9 position:3 8", args: "position:{id} --table t --as copy",
			code: cli.ExitUsage, want: "of these:\n      #   {type: int64, merge: replace}",
			unwanted: "nothing was written"},
		{name: "a number for an object", tables: details, keys: "HSET a 1 5",
			args: "a --each {id} --column details --table users --as queue",
			code: cli.ExitUsage, want: "numbers, but the column has JSON objects", unwanted: "-> "},
		{name: "a part of an object", tables: details, keys: `HSET user:1 details {"at":2}`,
			args: "user:* --table users --as copy", code: cli.ExitUsage, want: `lose "verified"`, unwanted: "-> "},
		{name: "another unit of time", tables: details, keys: "HSET user:1 seen 1767225600000",
			args: "user:* --table users --as copy",
			code: cli.ExitUsage, want: "the column has Unix times in seconds", unwanted: "-> "},
		{name: "an author of many rows", tables: notes, keys: reads,
			args: "note:*:views --table notes --as increments",
			code: cli.ExitOK, want: "views: 90 -> 91", unwanted: "could also match"},
		{name: "values far below the stored ones", tables: notes, keys: reads, args: "note:{id}:views --table notes",
			code: cli.ExitUsage, want: "applies:\n  # your old job adds", unwanted: "mappings"},
		{name: "a field id in a stream", tables: orderEvents, keys: "XADD q 1-1 id 9 kind a",
			args: "q --table order_events --as queue", code: cli.ExitOK, want: `own field "id"`, unwanted: "too many"},
		{name: "several rows outside the sample",
			tables: "CREATE TABLE t (id SERIAL, n integer, views integer); " +
				"INSERT INTO t VALUES (1, 1, 0), (2, 1, 0), (3, 2, 0)",
			keys: "SET views:2 1", args: "views:{n} --table t --as increments",
			code: cli.ExitUsage, want: "several rows have the same", unwanted: "table: t"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			fixture := application{tables: tt.tables, keys: tt.keys}.install(t, newSQLite(t))

			result := fixture.runInit(strings.Fields("--keys " + tt.args)...)

			output := result.Stdout + result.Stderr
			assert.Equal(t, result.Code, tt.code, output)
			assert.Contains(t, output, tt.want)
			assert.NotContains(t, output, tt.unwanted)
		})
	}
}

func TestInitShowsTheEffectWithoutNeedlessWarnings(t *testing.T) {
	t.Parallel()
	forEachDatabase(t, func(t *testing.T, database storetest.Database) {
		declared := "timestamp(0)"
		if database.IsMySQL() {
			declared = "datetime"
		}
		fixture := application{keys: "HSET post:7 views 3 last_seen 1767225600123"}.install(t, database)
		storetest.Exec(t, fixture.db, "CREATE TABLE posts (id integer PRIMARY KEY, views integer, last_seen "+declared+")")
		storetest.Exec(t, fixture.db, "INSERT INTO posts VALUES (7, 1000, NULL)")

		result := fixture.runInit("--keys", "post:*", "--table", "posts", "--as", "increments")

		result.Assert(t, cli.ExitOK, "merge: add", "views: 1000 -> 1003")
		assert.NotContains(t, result.Stdout, "seconds", "fractional seconds need no warning")
		assert.NotContains(t, result.Stdout, "->", "the preview belongs in stderr, not in the file")
	})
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
