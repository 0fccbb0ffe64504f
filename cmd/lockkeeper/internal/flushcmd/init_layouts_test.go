package flushcmd

import (
	"fmt"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// A layout is an application, with the way that its user runs init and completes the file.
type layout struct {
	name         string
	tables, keys string   // as in application
	args         string   // for init, after --keys
	answers      []string // one for each FILL_IN, in order

	query, wantRows    string // checked after the flush
	command, wantReply string // likewise, in Redis
}

// deleteLine is the answer that confirms a question, or leaves a value unmapped.
const deleteLine = ""

var openBlank = regexp.MustCompile(`(?m)^([^#\n]*?)FILL_IN(.*\n)`)

// complete replaces each FILL_IN with its answer. An answer must be among the choices, unless it is a constant.
func complete(t *testing.T, file string, answers []string) string {
	t.Helper()
	for _, answer := range answers {
		at := openBlank.FindStringSubmatchIndex(file)
		require.True(t, at != nil, "no question is left for the answer", answer)
		if answer == deleteLine {
			file = file[:at[0]] + file[at[1]:]
			continue
		}

		before, after := file[:at[3]], file[at[4]:]
		if !strings.HasSuffix(before, "constant: ") {
			assertMatches(t, before, `(?m)#   `+regexp.QuoteMeta(answer)+`( +#|$)`)
		}
		file = before + answer + after
	}
	require.Equal(t, openBlank.FindString(file), "", "a question has no answer")
	return file
}

func (l layout) run(t *testing.T, database storetest.Database) {
	fixture := application{tables: l.tables, keys: l.keys}.install(t, database)

	result := fixture.runInit(strings.Fields("--keys " + l.args)...)
	t.Log(result.Stdout, result.Stderr)
	if len(l.answers) == 0 {
		require.Equal(t, result.Code, cli.ExitOK)
	} else {
		require.Equal(t, result.Code, cli.ExitUsage)
		fixture.runWithConfig("check", result.Stdout).Assert(t, cli.ExitUsage, "", "FILL_IN is a placeholder")
	}
	flushFile(t, fixture.env, complete(t, result.Stdout, l.answers))

	fixture.assertRows(l.query, l.wantRows)
	if l.command != "" {
		reply := fixture.redis.Do(t, strings.Fields(l.command)...)
		assert.Equal(t, fmt.Sprint(reply), l.wantReply, l.command)
	}
}

func TestInitNeedsOneRun(t *testing.T) {
	testcost.Long(t, "init on every layout")
	t.Parallel()
	for _, l := range layouts {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			l.run(t, newSQLite(t))
		})
	}
}

func TestInitNeedsOneRunOnDatabaseServers(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, l := range layouts {
		t.Run(l.name, func(t *testing.T) {
			t.Parallel()
			storetest.ForDatabases(t, storetest.Installed()[1:], l.run)
		})
	}
}

// A job that already copies the Redis keys doesn't show that they may overwrite the rows. It may write to another
// database, or only some keys. Neither does lockkeeper_version, which a queue's table has too.
func TestInitAsksAboutACacheIfTheTableIsInUse(t *testing.T) {
	t.Parallel()
	const (
		version   = "lockkeeper_version bigint NOT NULL DEFAULT 0"
		ownTable  = "CREATE TABLE page (id bigint PRIMARY KEY, hits bigint, " + version + "); "
		appTable  = "CREATE TABLE page (id bigint PRIMARY KEY, hits bigint); "
		withoutPK = "CREATE TABLE page (hits bigint, id bigint, " + version + "); "
		oneRow    = "INSERT INTO page (id, hits) VALUES (1, 4)"
		twoRows   = oneRow + ", (2, 4)"

		mirror = `job: pages
mappings:
  - {keys: "page:{id}", follow: true, table: page, key: {id: int64}, columns: {hits: int64}}
`
	)
	for _, tt := range []struct {
		name, tables     string
		isMirrored, asks bool
	}{
		{name: "one row in a job's table", tables: ownTable + oneRow, isMirrored: true},
		{name: "two rows in a job's table", tables: ownTable + twoRows, isMirrored: true, asks: true},
		{name: "two rows without a job", tables: ownTable + twoRows, asks: true},
		{name: "two rows without a primary key", tables: withoutPK + twoRows, asks: true},
		{name: "one row in the application's table", tables: appTable + oneRow, isMirrored: true, asks: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			fixture := application{tables: tt.tables, keys: "HSET page:1 hits 5"}.install(t, newSQLite(t))
			if tt.isMirrored {
				flushFile(t, fixture.env, mirror)
			}

			result := fixture.runInit("--keys", "page:{id}", "--table", "page", "--as", "copy")

			assert.Equal(t, strings.Contains(result.Stdout, "Does this data change only in Redis?"), tt.asks, result.Stdout)
			assert.Equal(t, strings.Contains(result.Stdout, "write: FILL_IN"), tt.asks, result.Stdout)
			assert.Equal(t, result.Code == cli.ExitOK, !tt.asks, result.Stderr)
		})
	}
}

// The form of a queue inserts rows, but says how to update them instead. Those edits must be all that it takes.
func TestInitQueueCanUpdateRows(t *testing.T) {
	t.Parallel()
	const tasks = "CREATE TABLE tasks (id SERIAL, title varchar(9) NOT NULL, state varchar(9) NOT NULL, owner varchar(9)); " +
		"INSERT INTO tasks VALUES (1, 'a', 'new', 'ann'), (2, 'b', 'new', 'bob')"
	for _, tt := range []struct{ name, pattern, keys, idField string }{
		{name: "ID in a field", pattern: "updates", idField: "task_id",
			keys: `RPUSH updates {"task_id":1,"state":"busy"} {"task_id":2,"owner":"cy"}`},
		{name: "ID in the Redis key", pattern: "updates:*", idField: "part1",
			keys: `RPUSH updates:1 {"state":"busy"}; RPUSH updates:2 {"owner":"cy"}`},
	} {
		t.Run(tt.name, func(t *testing.T) {
			t.Parallel()
			fixture := application{tables: tasks, keys: tt.keys}.install(t, newSQLite(t))
			file := fixture.runInit("--keys", tt.pattern, "--table", "tasks", "--as", "queue").Stdout
			t.Log(file)
			assert.Contains(t, file, "id  # to update that row: move the line to key, and set write: update")
			assert.Contains(t, file, `column "title"? With write: update, delete the line`)
			assert.Contains(t, file, "add any that the sample lacks")

			file = strings.NewReplacer(
				"write: insert", "write: update",
				"    columns:\n", "    key: {id: {type: int64, field: "+tt.idField+"}}\n    columns:\n",
			).Replace(complete(t, file, []string{"left", deleteLine, deleteLine}))
			flushFile(t, fixture.env, file)

			fixture.assertRows("SELECT * FROM tasks ORDER BY id", "1 a busy ann, 2 b new cy")
		})
	}
}

const (
	likes = "CREATE TABLE likes (id SERIAL, post_id integer NOT NULL, user_id integer NOT NULL, " +
		"created_at timestamp NOT NULL, UNIQUE (post_id, user_id))"
	orderEvents = "CREATE TABLE order_events (id SERIAL, kind varchar(9))"
	textDays    = "CREATE TABLE daily (post_id integer, day varchar(10), views integer, PRIMARY KEY (post_id, day))"
)

var layouts = []layout{
	{name: "counters with every name given", tables: articles, keys: "MSET likes:7 3 likes:8 1",
		args:  "likes:{id} --table articles --as increments",
		query: articleCounts, wantRows: "7 1000 13, 8 50 21", command: "EXISTS likes:7", wantReply: "0"},
	{name: "counters with no name given", tables: articles, keys: "MSET pv:7 3 pv:8 1",
		args: "pv:* --table articles --as increments", answers: []string{"update", "id", deleteLine, "field: value, merge: add", deleteLine},
		query: articleCounts, wantRows: "7 1003 10, 8 51 20"},
	{name: "counters for a foreign key",
		tables: "CREATE TABLE post_stats (id SERIAL, post_id integer NOT NULL UNIQUE, views integer NOT NULL); " +
			"INSERT INTO post_stats (post_id, views) VALUES (2, 10), (1, 20)",
		keys: "MSET views:1 3 views:3 4", args: "views:* --table post_stats --as increments",
		answers: []string{"upsert", "post_id"},
		query:   "SELECT post_id, views FROM post_stats ORDER BY 1", wantRows: "1 23, 2 10, 3 4"},
	{name: "counters of Django", tables: articles, keys: "SET :1:likes:7 3",
		args: ":1:likes:{id} --table articles --column likes --as increments", answers: []string{"true"},
		query: articleCounts, wantRows: "7 1000 13, 8 50 20", command: "GET :1:likes:7", wantReply: "0"},
	{name: "a key without a unique index", tables: counters, keys: "SET views:2 3",
		args: "views:{owner_id} --table counters --as increments", answers: []string{"update", deleteLine, deleteLine},
		query: "SELECT views FROM counters ORDER BY id", wantRows: "100, 23"},
	{name: "a hash of counters", tables: articles, keys: "HSET article:7 viewCount 3 likes -1; HSET article:8 likes 2",
		args: "article:{id} --table articles --as increments", answers: []string{"add", "add"},
		query: articleCounts, wantRows: "7 1003 9, 8 50 22"},
	{name: "a hash of counters for new rows",
		tables: "CREATE TABLE stats (user_id integer PRIMARY KEY, wins integer NOT NULL, losses integer NOT NULL, " +
			"draws integer NOT NULL); INSERT INTO stats VALUES (1, 5, 5, 5)",
		keys: "HSET s:1 wins 2; HSET s:2 losses 1", args: "s:{user_id} --table stats --as increments",
		answers: []string{"upsert", "add", "add", "constant: FILL_IN, merge: first", "0"},
		query:   "SELECT * FROM stats ORDER BY 1", wantRows: "1 7 5 5, 2 0 1 0"},
	{name: "counters in a hash for each day", tables: articles,
		keys: "HSET pv_20260102 post_7 1; HSET pv_20260103 post_7 2", args: "pv_* --table articles --as increments",
		answers: []string{"update", deleteLine, "id", deleteLine, "field: value, merge: add", deleteLine},
		query:   articleCounts, wantRows: "7 1003 10, 8 50 20"},
	{name: "a row for each day and page",
		tables: "CREATE TABLE page_views (day date, path varchar(40), total integer, PRIMARY KEY (day, path))",
		keys:   "HSET page_views:20260102 /a 1 /b 2", args: "page_views:{day} --table page_views --as increments",
		answers: []string{"upsert", "total"},
		query:   "SELECT path, total FROM page_views WHERE day = '2026-01-02' ORDER BY path", wantRows: "/a 1, /b 2"},
	{name: "hourly totals with a constant in the key",
		tables: "CREATE TABLE hourly (id SERIAL, plan_id integer, kind varchar(9), starts timestamp NULL, calls integer, " +
			"UNIQUE (plan_id, kind, starts))",
		keys: "SET usage:3:2026030114 9", args: "usage:{plan_id}:{starts} --table hourly --column calls --as totals",
		answers: []string{"upsert", "constant: FILL_IN", "hour", "max"},
		query:   "SELECT plan_id, kind, calls FROM hourly WHERE starts = '2026-03-01 14:00:00'", wantRows: "3 hour 9"},
	{name: "a total among daily keys", tables: "CREATE TABLE daily (day date PRIMARY KEY, pv integer)",
		keys: "MSET pv:2026-01-01 11 pv:2026-01-02 12 pv:total 23", args: "pv:* --table daily --as totals",
		answers: []string{`["pv:total"]`, "upsert", "max"},
		query:   "SELECT pv FROM daily ORDER BY day", wantRows: "11, 12"},
	{name: "a single counter", tables: articles, keys: "SET featured 3",
		args:    "featured --table articles --column likes --as increments",
		answers: []string{"update", "constant: FILL_IN", "8", deleteLine, deleteLine},
		query:   articleCounts, wantRows: "7 1000 10, 8 50 23"},
	{name: "a list of IDs", tables: articles, keys: "RPUSH liked 7 7 8",
		args:    "liked --each {id} --table articles --column likes --as increments",
		answers: []string{"left", "update", deleteLine, deleteLine},
		query:   articleCounts, wantRows: "7 1000 12, 8 50 21"},
	{name: "totals that decrease", tables: articles, keys: "MSET likes:7 9 likes:8 25",
		args: "likes:{id} --table articles --column likes --as totals", answers: []string{"replace"},
		query: articleCounts, wantRows: "7 1000 9, 8 50 25", command: "GET likes:7", wantReply: "9"},
	{name: "a total that has restarted",
		tables: "CREATE TABLE posts (id SERIAL, views integer); INSERT INTO posts VALUES (1, 1000), (2, 5)",
		keys:   "MSET views:1 1 views:2 6", args: "views:{id} --table posts --column views --as totals",
		query: "SELECT views FROM posts ORDER BY id", wantRows: "1000, 6"},
	{name: "last seen",
		tables: "CREATE TABLE users (id SERIAL, seen_at timestamp NULL); INSERT INTO users VALUES (1, NULL)",
		keys:   "ZADD online 1767225600000 1", args: "online --table users --as totals",
		answers: []string{"update", "keep", "seen_at", "max"},
		query:   "SELECT id FROM users WHERE seen_at = '2026-01-01 00:00:00'", wantRows: "1"},
	{name: "a leaderboard",
		tables: "CREATE TABLE scores (user_id integer PRIMARY KEY, points integer NOT NULL); " +
			"INSERT INTO scores VALUES (1, 4), (2, 7), (4, 1)",
		keys: "ZADD board 5 1 7 2 9 3", args: "board --table scores --column points --as copy",
		answers: []string{deleteLine, "upsert", "delete"},
		query:   "SELECT * FROM scores ORDER BY 1", wantRows: "1 5, 2 7, 3 9"},
	{name: "sets of likes", tables: likes + "; INSERT INTO likes (post_id, user_id, created_at) " +
		"VALUES (42, 1, '2026-01-01 00:00:00'), (42, 9, '2026-01-01 00:00:00'), (42, 3, '2026-01-01 00:00:00')",
		keys: "SADD post:42:likes 1 2 3", args: "post:*:likes --table likes --as copy",
		answers:  []string{"delete", "field: part1", "field: part2", "default: now, merge: first"},
		query:    "SELECT user_id FROM likes WHERE post_id = 42 AND (created_at < '2026-01-02' OR user_id = 2) ORDER BY 1",
		wantRows: "1, 2, 3"},
	{name: "a time in a text column",
		tables: "CREATE TABLE bookmarks (user_id integer, post_id integer, created_at varchar(40) NOT NULL, " +
			"PRIMARY KEY (user_id, post_id)); INSERT INTO bookmarks VALUES (1, 100, '2026-01-01')",
		keys: "SADD bookmarks:1 100 101", args: "bookmarks:{user_id} --each {post_id} --table bookmarks --as copy",
		answers: []string{"keep", "default: now, merge: first"},
		query:   "SELECT post_id FROM bookmarks WHERE created_at LIKE '2%-%:%'", wantRows: "101"},
	{name: "a day in a text column", tables: textDays,
		keys: "SET views:7 3", args: "views:{post_id} --table daily --column views --as increments",
		answers: []string{"upsert", "default: now"},
		query:   "SELECT post_id, views FROM daily WHERE day LIKE '2___-__-__'", wantRows: "7 3"},
	{name: "a compact day for ISO text", tables: textDays + "; INSERT INTO daily VALUES (7, '2026-01-02', 100)",
		keys: "SET views:7:20260102 3", args: "views:{post_id}:{day} --table daily --column views --as increments",
		answers: []string{"upsert", `"date(yyyymmdd)"`}, query: "SELECT * FROM daily", wantRows: "7 2026-01-02 103"},
	{name: "a compact day for compact text", tables: textDays + "; INSERT INTO daily VALUES (7, '20260102', 100)",
		keys: "SET views:7:20260102 3", args: "views:*:* --table daily --column views --as increments",
		answers: []string{"upsert", "field: part1", "type: text, field: part2"},
		query:   "SELECT * FROM daily", wantRows: "7 20260102 103"},
	{name: "copied totals of a compact day", tables: textDays + "; INSERT INTO daily VALUES (7, '2026-01-02', 1)",
		keys: "SET views:7:20260102 3", args: "views:{post_id}:{day} --table daily --column views --as totals",
		answers: []string{"upsert", `"date(yyyymmdd)"`}, query: "SELECT * FROM daily", wantRows: "7 2026-01-02 3"},
	{name: "a Unix time for ISO text",
		tables: "CREATE TABLE users (id SERIAL, expires varchar(40)); INSERT INTO users VALUES (1, NULL)",
		keys:   "HSET user:1 expires 1767225600", args: "user:{id} --table users --as copy",
		answers: []string{deleteLine, "update", `"timestamp(s)"`},
		query:   "SELECT id FROM users WHERE expires LIKE '2026-01-01%'", wantRows: "1"},
	{name: "the time of an event, and of its flush, as text",
		tables: "CREATE TABLE events (action text, sent_at varchar(40) NOT NULL, created_at varchar(40) NOT NULL)",
		keys:   `RPUSH events {"action":"a","ts":1767225600}`, args: "events --table events --as queue",
		answers: []string{"left", `type: "timestamp(s)", field: ts`, "type: timestamp, default: now"},
		query:   "SELECT action FROM events WHERE sent_at LIKE '2026-01-01%' AND created_at LIKE '2%-%:%'", wantRows: "a"},
	{name: "scores that are times, for ISO text",
		tables: "CREATE TABLE users (id SERIAL, last_online varchar(40)); INSERT INTO users VALUES (1, NULL)",
		keys:   "ZADD online 1767225600 1", args: "online --table users --as copy",
		answers: []string{deleteLine, "update", "keep", "last_online", `"timestamp(s)"`},
		query:   "SELECT id FROM users WHERE last_online LIKE '2026-01-01%'", wantRows: "1"},
	{name: "phone numbers that look like times", tables: "CREATE TABLE callers (phone varchar(20) PRIMARY KEY, calls integer)",
		keys: "HSET caller:2125550100 calls 3", args: "caller:{phone} --table callers --as copy",
		answers: []string{"text"}, query: "SELECT * FROM callers", wantRows: "2125550100 3"},
	{name: "a weekday", tables: textDays + "; INSERT INTO daily VALUES (7, 'mon', 100)",
		keys: "SET views:7:mon 3", args: "views:*:* --table daily --column views --as increments",
		answers: []string{"upsert", "field: part1", "type: text, field: part2"},
		query:   "SELECT * FROM daily", wantRows: "7 mon 103"},
	{name: "a queue of pairs", tables: likes, keys: "SADD pending 1::42 2::41", args: "pending --table likes --as queue",
		answers: []string{"true", "field: part2", "field: part1", "default: now, merge: first"},
		query:   "SELECT user_id, post_id FROM likes ORDER BY 1", wantRows: "1 42, 2 41"},
	{name: "sizes of sets", tables: articles, keys: "SADD likes:7 ann bob", args: "likes:{id} --table articles --as totals",
		answers: []string{"zero", "replace"}, query: articleCounts, wantRows: "7 1000 2, 8 50 20"},
	{name: "unique visitors", tables: "CREATE TABLE daily (day date PRIMARY KEY, uv integer)",
		keys: "PFADD uv:2026-01-02 a b c", args: "uv:* --table daily --as totals",
		answers: []string{"upsert", "keep", "max"}, query: "SELECT uv FROM daily", wantRows: "3"},
	{name: "a cart",
		tables: "CREATE TABLE cart_items (id SERIAL, user_id integer NOT NULL, sku varchar(20) NOT NULL, " +
			"quantity integer NOT NULL, UNIQUE (user_id, sku)); INSERT INTO cart_items (user_id, sku, quantity) VALUES (7, 'hat', 1)",
		keys: "HSET cart:7 hat 2 cap 5", args: "cart:* --table cart_items --as copy",
		answers: []string{deleteLine, "upsert", "delete", "field: part1", "field: part2", "field: value"},
		query:   "SELECT user_id, sku, quantity FROM cart_items ORDER BY sku", wantRows: "7 cap 5, 7 hat 2"},
	{name: "partial objects",
		tables: "CREATE TABLE users (id SERIAL, email varchar(20) NOT NULL UNIQUE, status varchar(9), city varchar(9)); " +
			"INSERT INTO users VALUES (1, 'a', 'away', 'Oslo'), (2, 'b', 'away', 'Oslo')",
		keys: "HSET user:1 status online; HSET user:2 city Rome", args: "user:{id} --table users --as copy",
		answers: []string{deleteLine},
		query:   "SELECT status, city FROM users ORDER BY id", wantRows: "online Oslo, away Rome"},
	{name: "quoted objects for an empty table", tables: "CREATE TABLE members (id SERIAL, name varchar(20), age integer)",
		keys: `HSET member:1 "name" "Ann" "age" 31`, args: "member:* --table members",
		query: "SELECT id, name, age FROM members", wantRows: "1 Ann 31"},
	{name: "JSON strings",
		tables: "CREATE TABLE users (id SERIAL, user_name varchar(20) NOT NULL, city varchar(20)); " +
			"INSERT INTO users VALUES (1, 'old', NULL)",
		keys: `MSET user:1 {"id":1,"userName":"Ann","address":{"city":"Rome"}} user:2 {"id":2,"userName":"Bob"}`,
		args: "user:* --table users --as copy", answers: []string{deleteLine, "upsert", "city"},
		query: "SELECT * FROM users ORDER BY id", wantRows: "1 Ann Rome, 2 Bob "},
	{name: "a whole hash", tables: "CREATE TABLE sessions (id varchar(20) PRIMARY KEY, data text NOT NULL)",
		keys: "HSET session:abc theme dark", args: "session:* --table sessions --column data --as copy",
		query: "SELECT * FROM sessions", wantRows: `abc {"theme":"dark"}`},
	{name: "latest readings",
		tables: "CREATE TABLE sensors (id SERIAL, celsius integer); INSERT INTO sensors VALUES (1, 200)",
		keys:   "HSET sensor:1 celsius 2", args: "sensor:{id} --table sensors --as queue",
		answers: []string{"true", "update", "replace"}, query: "SELECT * FROM sensors", wantRows: "1 2"},
	{name: "a queue of LPUSH",
		tables: "CREATE TABLE visits (id SERIAL, user_id integer NOT NULL, url varchar(20) NOT NULL, created_at timestamp NOT NULL)",
		keys:   `LPUSH events {"user":{"id":7},"url":"/a","ts":1767225600} {"user":{"id":8},"url":"/b","ts":1767225601}`,
		args:   "events --table visits --as queue", answers: []string{"right", deleteLine, "field: ts"},
		query: "SELECT user_id, url FROM visits WHERE created_at < '2026-01-02' ORDER BY id", wantRows: "7 /a, 8 /b",
		command: "EXISTS events", wantReply: "0"},
	{name: "a queue for each room",
		tables: "CREATE TABLE messages (id SERIAL, room_id integer NOT NULL, body varchar(20) NOT NULL)",
		keys:   "RPUSH room:3:messages hello bye", args: "room:*:messages --table messages --as queue",
		answers: []string{"left", "field: part1", "field: value"},
		query:   "SELECT room_id, body FROM messages ORDER BY id", wantRows: "3 hello, 3 bye"},
	{name: "a queue of lines", tables: "CREATE TABLE clicks (id SERIAL, user_id integer, url varchar(20))",
		keys: "RPUSH clicks 7|/a 8|/b", args: "clicks --each {user_id}|{url} --table clicks --as queue",
		answers: []string{"left"}, query: "SELECT user_id, url FROM clicks ORDER BY id", wantRows: "7 /a, 8 /b"},
	{name: "a queue of partial updates",
		tables: "CREATE TABLE tasks (id SERIAL, state varchar(9), progress integer); INSERT INTO tasks VALUES (1, 'new', 0)",
		keys:   `RPUSH updates {"id":1,"state":"busy"} {"id":1,"progress":5}`, args: "updates --table tasks --as queue",
		answers: []string{"left", "update", "replace"}, query: "SELECT * FROM tasks", wantRows: "1 busy 5"},
	{name: "a queue with foreign keys",
		tables: "CREATE TABLE users (id SERIAL); INSERT INTO users VALUES (7), (8); " +
			"CREATE TABLE tasks (id SERIAL, team_id integer, owner integer, FOREIGN KEY (owner) REFERENCES users (id)); " +
			"INSERT INTO tasks VALUES (1, 2, 7)",
		keys: `RPUSH updates {"id":1,"team_id":3,"owner":8}`, args: "updates --table tasks --as queue",
		answers: []string{"left", "update"}, query: "SELECT * FROM tasks", wantRows: "1 3 8"},
	{name: "counters next to a foreign key of another name",
		tables: "CREATE TABLE users (id SERIAL); INSERT INTO users VALUES (7), (8); " +
			"CREATE TABLE posts (id SERIAL, views integer, reader integer, FOREIGN KEY (reader) REFERENCES users (id)); " +
			"INSERT INTO posts VALUES (1, 10, 7)",
		keys: "HSET post:1 views 2 user 8", args: "post:{id} --table posts --as increments",
		answers: []string{"update", "add", "reader"}, query: "SELECT * FROM posts", wantRows: "1 12 8"},
	{name: "a queue with a number that could be a time",
		tables: "CREATE TABLE files (id SERIAL, seen_at timestamp NULL, bytes bigint); INSERT INTO files VALUES (1, NULL, 5)",
		keys:   `RPUSH updates {"id":1,"size":1767225600}`, args: "updates --table files --as queue",
		answers: []string{"left", "update", "seen_at", "replace"},
		query:   "SELECT id FROM files WHERE seen_at = '2026-01-01 00:00:00'", wantRows: "1"},
	{name: "a hash of prefixed IDs",
		tables: "CREATE TABLE visits (branch varchar(9) PRIMARY KEY, n integer); INSERT INTO visits VALUES ('BR_101', 1000)",
		keys:   "HSET visits BR_101 3 BR_102 1", args: "visits --table visits --column n --as increments",
		answers: []string{"upsert"}, query: "SELECT * FROM visits ORDER BY 1", wantRows: "BR_101 1003, BR_102 1"},
	{name: "a cached column",
		tables: "CREATE TABLE users (id SERIAL, tier varchar(9)); INSERT INTO users VALUES (1, 'free')",
		keys:   "SET tier:1 paid", args: "tier:{id} --table users --column tier --as copy",
		answers: []string{deleteLine}, query: "SELECT * FROM users", wantRows: "1 paid"},
	{name: "a queue with optional fields",
		tables: "CREATE TABLE events (id SERIAL, kind varchar(9) NOT NULL, severity varchar(9) NOT NULL DEFAULT 'info')",
		keys:   `RPUSH events {"kind":"a","severity":"warn"} {"kind":"b"}`, args: "events --table events --as queue",
		answers: []string{"left"}, query: "SELECT kind, severity FROM events ORDER BY kind", wantRows: "a warn, b info"},
	{name: "a queue with a field that fits no column", tables: orderEvents, keys: `RPUSH q {"kind":"a","paid":true}`,
		args: "q --table order_events --as queue", answers: []string{"left", "true"},
		query: "SELECT kind FROM order_events", wantRows: "a"},
	{name: "a stream with a consumer group", tables: "CREATE TABLE readings (id SERIAL, sensor varchar(9), celsius integer)",
		keys: `XADD readings 1-1 sensor a data {"celsius":1}; XADD readings 1-2 sensor b data {"celsius":2}; ` +
			"XGROUP CREATE readings writers 1-1",
		args: "readings --table readings --as queue", answers: []string{"writers"},
		query: "SELECT sensor, celsius FROM readings", wantRows: "b 2"},
	{name: "a stream with a Unix time", tables: "CREATE TABLE logins (id SERIAL, attempts bigint, seen_at timestamp NULL)",
		keys: "XADD logins 1-1 ts 1767225600000", args: "logins --table logins --as queue", answers: []string{"seen_at"},
		query: "SELECT count(*) FROM logins WHERE seen_at = '2026-01-01 00:00:00'", wantRows: "1"},
	{name: "a copied stream", tables: "CREATE TABLE log (ref varchar(30) PRIMARY KEY, kind varchar(9))",
		keys: "XADD log 1-1 kind a", args: "log --table log --as copy", answers: []string{"field: id"},
		query: "SELECT * FROM log", wantRows: "1-1 a"},
	{name: "a new table of counters", keys: "HSET plays:20260102 7 3", args: "plays:* --as increments",
		query: "SELECT name, value FROM plays WHERE day = '2026-01-02'", wantRows: "7 3"},
	{name: "a new table for a queue", keys: `RPUSH events {"path":"/"} {"path":"/"}`, args: "events --as queue",
		answers: []string{"left"}, query: "SELECT path FROM events", wantRows: "/, /"},
	{name: "a new table beside a similar one", tables: orderEvents, keys: "XADD events 1-1 kind a",
		args: "events --as queue", answers: []string{"true"}, query: "SELECT kind FROM events", wantRows: "a"},
}
