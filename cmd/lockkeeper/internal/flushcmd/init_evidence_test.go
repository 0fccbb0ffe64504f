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

const counters = "CREATE TABLE counters (id SERIAL, owner_type varchar(9) NOT NULL, owner_id integer NOT NULL, views integer NOT NULL); " +
	"INSERT INTO counters VALUES (1, 'User', 1, 100), (2, 'User', 2, 20)"

func TestInitNeedsEvidence(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	const (
		essays = "CREATE TABLE posts (id SERIAL, body text NOT NULL, views integer, likes integer, updated_at timestamp); " +
			"INSERT INTO posts VALUES (1, 'a', 10, 2, NULL), (2, 'b', 5, 1, NULL)"
		people  = "CREATE TABLE people (id SERIAL, town text, job text); INSERT INTO people VALUES (1, 'a', 'x'), (2, 'b', 'x'), (3, 'c', 'x'), (4, 'd', 'x'), (5, 'e', 'x')"
		cities  = "HSET p:1 city a; HSET p:2 city b; HSET p:3 city c; HSET p:4 city d; HSET p:5 city "
		items   = "CREATE TABLE cart_items (cart_id integer, sku text, quantity integer, PRIMARY KEY (cart_id, sku)); INSERT INTO cart_items VALUES (1, 'a', 1), (2, 'b', 1)"
		baskets = "HSET cart:1 a 2; HSET cart:2 b 3"
		details = `CREATE TABLE users (id SERIAL, details json, seen integer); INSERT INTO users VALUES (1, '{"at":1,"verified":false}', 1767225600)`
		notes   = "CREATE TABLE notes (id SERIAL, author_id integer, views integer); INSERT INTO notes VALUES (1, 1, 90), (2, 1, 90), (3, 1, 90), (4, 1, 90), (5, 1, 90)"
		reads   = "MSET note:1:views 1 note:2:views 1 note:3:views 1 note:4:views 1 note:5:views 1"
		visits  = "CREATE TABLE t (id SERIAL, last_seen text); INSERT INTO t VALUES (1, "
		votes   = `CREATE TABLE t (id SERIAL, votes json); INSERT INTO t VALUES (1, '{"up":35,"down":4}'), (2, '{"up":7,"down":9}')`
		ticks   = "CREATE TABLE ticks (symbol text, trade_price real)"
	)
	for _, c := range []struct {
		name, tables, keys, args string
		exit                     int
		has, lacks               string // of the file and the messages
	}{
		{"a required text", essays, "HSET post:1 views 14", "post:* --table posts --as totals", cli.ExitOK, "views: 10 -> 14", "body: "},
		{"the clock", essays, "SET views:1 4", "views:* --table posts --as increments", cli.ExitOK, "# updated_at: {type: timestamp, default: now}", "\n      updated_at"},
		{"the pace", essays, "SET views:1 4", "views:* --table posts --as increments", cli.ExitOK, "\ninterval: 10s", "\n    follow"},
		{"deleted rows", essays, "SET views:1 4", "views:* --table posts --as increments", cli.ExitOK, "# no_row: drop", "upsert"},
		{"another kind of views", essays, "SET unique_views:1 4", "unique_views:* --table posts --as increments", cli.ExitUsage, "--column views", "mappings"},
		{"a total that can fall", essays, "MSET likes:1 3 likes:2 4", "likes:* --table posts --as totals", cli.ExitUsage, "likes: FILL_IN", "-> 3"},
		{"keys that have never started again", essays, "HSET post:1 views 14 likes 3; HSET post:2 views 6 likes 2", "post:* --table posts --as totals", cli.ExitOK, "likes: 2 -> 3", "FILL_IN"},
		{"keys that expire", essays, "HSET post:1 views 14 likes 3; HSET post:2 views 6 likes 2; EXPIRE post:2 86400", "post:* --table posts --as totals", cli.ExitUsage, "likes: FILL_IN", "-> 3"},
		{"a total that Redis may only cache", essays, "HSET post:1 views 14 likes 2; HSET post:2 views 6 likes 1", "post:* --table posts --as totals", cli.ExitUsage, "likes: FILL_IN", "-> "},
		{"rows that agree", people, cities + "e", "p:{id} --table people --as copy", cli.ExitOK, "town: {type: text, field: city}", "job: {"},
		{"a row that differs", people, cities + "f", "p:{id} --table people --as copy", cli.ExitUsage, "no field of", "field: city"},
		{"a renamed field", people, cities + "f", "p:{id} --table people --as copy", cli.ExitUsage, `set each column's "field"`, "This layout needs"},
		{"names that are only alike", "CREATE TABLE posts (id SERIAL, views integer, comment text, author_id text, published_at text); INSERT INTO posts (id) VALUES (1)",
			"HSET post:1 views 3 comments 5 author Ann published true", "post:* --table posts --as copy", cli.ExitUsage, "author_id: FILL_IN", "\n      comment"},
		{"a field that its column can't take", ticks, `RPUSH q {"symbol":"a","trade_price":"n/a"}`, "q --table ticks --as queue", cli.ExitUsage, "discard unmapped data", "\n      trade_price"},
		{"a field that would be lost", ticks, `RPUSH q {"symbol":"a","p":1.5}`, "q --table ticks --as queue", cli.ExitUsage, "# trade_price: {type: float64, field: p}", "\n      trade_price"},
		{"several kinds of owners", counters, "SET views:2 1", "views:{owner_id} --table counters --as increments", cli.ExitUsage, `{owner_id: int64, owner_type: {type: text, constant: "User"}}`, "-> "},
		{"the kind that the keys name", counters + ", (3, 'Post', 9, 0)", "SET post:2:views 1", "post:*:views --column views --table counters --as increments", cli.ExitUsage,
			"of these:\n    #   {owner_id: int64, owner_type: {type: text, constant: \"Post\"}}", "-> "},
		{"a count of something", "CREATE TABLE t (id SERIAL, count integer, hits integer); INSERT INTO t VALUES (1, 50, 0)", "SET shop:view:count:1 3", "shop:view:count:* --table t --as increments", cli.ExitUsage, "--column hits", "mappings"},
		{"the likes of something else", essays, "SET post:comment:likes:1 3", "post:comment:likes:* --table posts --as increments", cli.ExitUsage, "which column", "mappings"},
		{"an unknown word before the name", essays, "SET daily:views:1 3", "daily:views:* --table posts --as totals", cli.ExitUsage, "--column views", "mappings"},
		{"an unknown word before the id", people, cities + "e", "p:* --table people --as copy", cli.ExitUsage, "--keys 'p:{id}'", "mappings"},
		{"views that may be increments", essays, "SET views:1 14", "views:* --table posts", cli.ExitUsage, "--as increments", "mappings"},
		{"no row is missing", "CREATE TABLE t (work_id integer PRIMARY KEY, hits integer); INSERT INTO t VALUES (1, 5)", "SET hits:1 2", "hits:* --table t --as increments", cli.ExitOK, "write: update", "upsert"},
		{"a key that finds no row", "CREATE TABLE users (id SERIAL, invite_user_id integer, bytes integer); INSERT INTO users VALUES (1, NULL, 5)", "HSET bytes 1 2",
			"bytes --table users --as increments", cli.ExitUsage, "applies:\n  # \"id\"", "mappings"},
		{"events that would share a row", "CREATE TABLE t (uuid varchar(36) PRIMARY KEY NOT NULL, lat integer)", `ZADD device:a 1 {"lat":1} 2 {"lat":2}`,
			"device:* --table t --as queue", cli.ExitUsage, `generated value for "uuid"`, "identify the row"},
		{"no key to offer", "CREATE TABLE t (id SERIAL, a integer, b integer, c integer)", "HSET thumbs:x 1:2 1; HSET thumbs:y 1:2 1", "thumbs:* --table t --as queue", cli.ExitUsage, "This layout needs", "mappings"},
		{"a cached text among increments", essays, "HSET post:1 views 2 body old", "post:* --table posts --as increments", cli.ExitOK, "# body: text", "-> \"old"},
		{"numbers for words", essays, "HSET post:1 body 1; HSET post:2 body 2", "post:* --table posts --as copy", cli.ExitUsage, "numbers, but the column has text", "-> "},
		{"a count without a meaning", essays, "SET likes:1 2", "likes:* --table posts", cli.ExitUsage, "likes: FILL_IN", "-> "},
		{"a field that is always null", ticks, `RPUSH q {"symbol":"a","trade_price":null}`, "q --table ticks --as queue", cli.ExitOK, "trade_price: float64", "lost"},
		{"a total for a text", "CREATE TABLE t (id SERIAL, name text, chats integer); INSERT INTO t VALUES (1, 'a', 2)", "SET n:1 03", "n:{id} --table t --as totals", cli.ExitUsage, `"chats" stores`, `"name" stores`},
		{"a part that no column needs", "CREATE TABLE posts (post_id SERIAL, post_type text, views integer); INSERT INTO posts VALUES (1, 'a', 2)", "HSET views 1:9 3",
			"views --table posts --as increments", cli.ExitUsage, "--each '{post_id}:{part2}'", "constant"},
		{"a change far down", people, "HSET p:1 town q; HSET p:2 town q; HSET p:3 town q; HSET p:4 town q; HSET p:5 town e job y", "p:{id} --table people --as copy", cli.ExitOK, `job: "x" -> "y"`, "FILL_IN"},
		{"the key whose rows are close", "CREATE TABLE t (id SERIAL, nr integer, hits integer); INSERT INTO t VALUES (1, 2, 20), (2, 3, 30), (3, 4, 40), (4, 5, 50), (5, 6, 60), (6, 1, 10)",
			"MSET hits:2 21 hits:3 31 hits:4 41 hits:5 51 hits:6 61", "hits:* --table t --as totals", cli.ExitUsage, "applies:\n  # \"nr\"", "mappings"},
		{"a part with the name of another owner", items, baskets, "cart:{user_id} --each {sku} --column quantity --table cart_items --as copy", cli.ExitUsage, `placeholder is named "user_id"`, "cart:{cart_id}"},
		{"an owner that has an owner", items + "; CREATE TABLE carts (id SERIAL, user_id integer); INSERT INTO carts VALUES (1, 1), (2, 2)", baskets,
			"cart:* --column quantity --table cart_items --as copy", cli.ExitUsage, `table "carts", column "user_id"`, "cart:{cart_id}"},
		{"the word of another owner", items, "HSET user:1 a 2; HSET user:2 b 3", "user:* --column quantity --table cart_items --as copy", cli.ExitUsage, `the word "user"`, "mappings"},
		{"missing rows without an index", "CREATE TABLE t (id SERIAL, user_id integer, views integer); INSERT INTO t VALUES (1, 7, 1)", "MSET views:7 2 views:8 2", "views:{user_id} --table t --as totals", cli.ExitUsage,
			"add a unique index", "upsert"},
		{"an unlike as a value", likes, "HSET l 1:11 1 1:12 2", "l --each {post_id}:{user_id} --table likes --as queue", cli.ExitUsage, `"value" with "1", "2"`, "-> "},
		{"an unlike as a field", likes, `RPUSH q {"post_id":1,"user_id":11,"on":true} {"post_id":1,"user_id":12,"on":false}`, "q --table likes --as queue", cli.ExitUsage, `"on" with "false", "true"`, "-> "},
		{"an action among counted entries", essays, `RPUSH likes {"post_id":1,"action":"like"}`, "likes --table posts --as increments", cli.ExitUsage, `"action" with "like"`, "-> "},
		{"a direction in the name", essays, "MSET v:1:up 3 v:1:down 2", "v:{id}:{way} --column likes --table posts --as increments", cli.ExitUsage, `"way" with "down", "up"`, "-> "},
		{"a field with other ids", essays, `RPUSH likes {"parent_post_id":1}`, "likes --table posts --as increments", cli.ExitUsage, "same kind of ID", "-> "},
		{"times that differ", "CREATE TABLE t (id SERIAL, born timestamp); INSERT INTO t VALUES (1, '2020-01-01 00:00:00')", "HSET a 1 2026-01-01T00:00:00Z",
			"a --each {id} --table t --as copy", cli.ExitUsage, `"2020-01-01 00:00:00" in the table`, "mappings"},
		{"a number that lives in Redis", "CREATE TABLE t (id SERIAL, stock integer); INSERT INTO t VALUES (1, 9), (2, 9), (3, 9), (4, 9), (5, 9), (6, 9), (7, 9), (8, 9), (9, 9), (10, 9), (11, 9)",
			strings.NewReplacer("=", ` {"stock":9}`, "<", ` {"stock":8}`).Replace("HSET s 1= 2= 3= 4= 5= 6= 7< 8< 9< 10< 11<"),
			"s --each {id} --table t --as copy", cli.ExitUsage, "of these:\n      #   int64", "-> "},
		{"no unlike so far", likes, "SET l:1:11 1", "l:{post_id}:{user_id} --table likes", cli.ExitUsage, "no column for the value", "mappings"},
		{"no unlike in a queue so far", likes, "HSET l 1:11 1 1:12 1", "l --each {post_id}:{user_id} --table likes --as queue", cli.ExitUsage, `"value" with "1"`, "-> "},
		{"a flag that is true so far", likes, `RPUSH q {"post_id":1,"user_id":11,"on":true}`, "q --table likes --as queue", cli.ExitUsage, `"on" with "true"`, "-> "},
		{"Unix times in a text", visits + "'1767225600')", "SET t:1:last_seen 1767225660", "t:{id}:last_seen --table t", cli.ExitOK, `"1767225600" -> "1767225660"`, "timestamp"},
		{"Unix times in other rows", visits + "'1767225600')", `RPUSH q {"last_seen":1767225660}`, "q --table t --as queue", cli.ExitOK, "last_seen: text", "timestamp"},
		{"times in an unknown format", visits + "'1 Jan 2026')", "SET t:1:last_seen 1767225660", "t:{id}:last_seen --table t", cli.ExitUsage, `such as "1 Jan 2026"`, "-> "},
		{"numbers for stored JSON", votes, "HSET v:1 up 1 down 1", "v:{id} --column votes --table t", cli.ExitUsage, "--as increments", "mappings"},
		{"another member in each entry", votes, "HSET v:1 up 1; HSET v:2 down 1", "v:{id} --column votes --table t --as copy", cli.ExitUsage, `lose "down", "up"`, "-> "},
		{"a flag", "CREATE TABLE t (id SERIAL, status integer); INSERT INTO t VALUES (1, 1), (2, 0)", "HSET status 1 0 2 1", "status --each {id} --table t", cli.ExitUsage, "--as queue", "--as totals"},
		{"a duration", "CREATE TABLE t (url text, response_time integer NOT NULL)", `RPUSH q {"url":"a","duration":25}`, "q --table t --as queue", cli.ExitUsage, "field: duration", "-> "},
		{"a text id of a new row", "CREATE TABLE t (id varchar(40) PRIMARY KEY NOT NULL, url text)", "XADD q 1-1 url a", "q --table t --as queue", cli.ExitUsage, "id: FILL_IN", "a fixed value"},
		{"a field that the sample lacks", ticks, `RPUSH q {"symbol":"a"}`, "q --table ticks --as queue", cli.ExitOK, `WARNING: Inserted rows will have NULL in "trade_price"`, "FILL_IN"},
		{"a star between two parts", essays, "HSET views 1*7 3", "views --each {id}*{hour} --table posts --as increments", cli.ExitOK, "views: 10 -> 13", "FILL_IN"},
		{"a time before the stored one", details, "SET user:1:seen 1767225500", "user:*:seen --table users", cli.ExitUsage, `"seen" keep the latest time? At least one row is newer`, "-> "},
		{"a copy of positions that fall", "CREATE TABLE t (id SERIAL, position integer); INSERT INTO t VALUES (1, 50), (2, 60), (3, 70)", "MSET position:1 7 position:2 9 position:3 8",
			"position:{id} --table t --as copy", cli.ExitUsage, "of these:\n      #   {type: int64, merge: replace}", "nothing was written"},
		{"a number for an object", details, "HSET a 1 5", "a --each {id} --column details --table users --as queue", cli.ExitUsage, "numbers, but the column has JSON objects", "-> "},
		{"a part of an object", details, `HSET user:1 details {"at":2}`, "user:* --table users --as copy", cli.ExitUsage, `lose "verified"`, "-> "},
		{"another unit of time", details, "HSET user:1 seen 1767225600000", "user:* --table users --as copy", cli.ExitUsage, "the column has Unix times in seconds", "-> "},
		{"an author of many rows", notes, reads, "note:*:views --table notes --as increments", cli.ExitOK, "views: 90 -> 91", "could also match"},
		{"far below each row", notes, reads, "note:{id}:views --table notes", cli.ExitUsage, "applies:\n  # your old job adds", "mappings"},
		{"a field id in a stream", orderEvents, "XADD q 1-1 id 9 kind a", "q --table order_events --as queue", cli.ExitOK, `own field "id"`, "too many"},
		{"several rows outside the sample", "CREATE TABLE t (id SERIAL, n integer, views integer); INSERT INTO t VALUES (1, 1, 0), (2, 1, 0), (3, 2, 0)", "SET views:2 1",
			"views:{n} --table t --as increments", cli.ExitUsage, "several rows have the same", "table: t"},
	} {
		t.Run(c.name, func(t *testing.T) {
			t.Parallel()
			r := application{tables: c.tables, keys: c.keys}.install(t, onSQLite(t)).runInit(strings.Fields("--keys " + c.args)...)
			said := r.Stdout + r.Stderr
			assert.Equal(t, r.Code, c.exit)
			assert.Contains(t, said, c.has)
			assert.NotContains(t, said, c.lacks)
		})
	}
}

func TestInitShowsTheEffectWithoutNeedlessWarnings(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, database storetest.Database) {
		declared := "timestamp(0)"
		if database.IsMySQL() {
			declared = "datetime"
		}
		u := application{keys: "HSET post:7 views 3 last_seen 1767225600123"}.install(t, database)
		storetest.Exec(t, u.db, "CREATE TABLE posts (id integer PRIMARY KEY, views integer, last_seen "+declared+")")
		storetest.Exec(t, u.db, "INSERT INTO posts VALUES (7, 1000, NULL)")
		r := u.runInit("--keys", "post:*", "--table", "posts", "--as", "increments")
		r.Assert(t, cli.ExitOK, "merge: add", "views: 1000 -> 1003")
		if strings.Contains(r.Stdout, "seconds") || strings.Contains(r.Stdout, "->") {
			t.Errorf("the file has a warning of fractions, or the effect:\n%s", r.Stdout)
		}
	})
}

func TestPlanParksAKeyWithSeveralRows(t *testing.T) {
	t.Parallel()
	onEachDatabase(t, func(t *testing.T, database storetest.Database) {
		u := application{tables: counters + ", (3, 'Post', 1, 50)", keys: "MSET views:1:a 7 views:1:b 1 views:2:a 1"}.install(t, database)
		const file = "job: f\nmax_parked: 100%\nmappings:\n  - {keys: 'views:{owner_id}:{n}', source: string, take: true, table: counters, write: update, " +
			"key: {owner_id: int64}, columns: {views: {type: int64, merge: add}}}\n"
		plan := clitest.RunWithEnv(t, u.env, "flush", "plan", "-f", clitest.WriteFile(t, "f.yaml", file))
		plan.Assert(t, cli.ExitOK, "several rows have the key", "")
		assert.Contains(t, strings.Join(strings.Fields(plan.Stdout), " "), "counters 0 1 0 0 0 2 0", "want one update and two parked entries", plan.Stdout)
		flushFile(t, u.env, file)
		u.wantRows("SELECT views FROM counters ORDER BY id", "100, 21, 50")
	})
}

func TestPlanCorrectsSlips(t *testing.T) {
	t.Parallel()
	database := onSQLite(t)
	u := application{tables: "CREATE TABLE articles (id SERIAL, v integer)", keys: "SET v:1 1"}.install(t, database)
	good := strings.Replace(fileOf("v:{id}", "take: true", "type: int64, merge: add"), "table: t", "table: articles", 1)
	folder, name := filepath.Split(strings.TrimPrefix(database.URL, "sqlite:"))
	for _, c := range []struct {
		file, url string
		exit      int
		says      string
	}{
		{strings.Replace(good, "v:{id}", "v:*", 1), database.URL, cli.ExitUsage, `write keys: "v:{id}"`},
		{strings.NewReplacer("v:{id}", "v:*", "string", "hash").Replace(good), database.URL, cli.ExitOK, "v:{id}"},
		{strings.Replace(good, "articles", "artciles", 1), database.URL, cli.ExitOK, `write table: "articles"`},
		{good, "sqlite:" + folder + "x" + name, cli.ExitOK, "did you mean " + database.URL},
		{good, "sqlite:" + folder + strings.TrimSuffix(name, ".db") + ".sqlite3", cli.ExitOK, "did you mean " + database.URL},
	} {
		r := clitest.RunWithEnv(t, []string{u.env[0], cli.EnvDatabase + "=" + c.url}, "flush", "plan", "-f", clitest.WriteFile(t, "f.yaml", c.file))
		if said := r.Stdout + r.Stderr; r.Code != c.exit || !strings.Contains(said, c.says) || strings.Contains(said, "CREATE TABLE") {
			t.Errorf("exit code %d, want %d with %q and without CREATE TABLE:\n%s", r.Code, c.exit, c.says, said)
		}
	}
}
