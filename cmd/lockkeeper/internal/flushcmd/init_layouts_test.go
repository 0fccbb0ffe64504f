package flushcmd

import (
	"cmp"
	"database/sql"
	"fmt"
	"net/url"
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
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// An application has keys and tables that were not made for Lockkeeper.
type application struct {
	name   string
	tables string // statements with "; " between them; SERIAL is a primary key that the database numbers
	keys   string // commands with "; " between them
	args   string // of init; without --keys, they are added to the first command that init lists
	query  string
	want   string
	left   string // a command, " = " and its reply after the flush
	note   string // a pattern for the comments of the file
	asks   bool   // init has a question, whose first option is right
}

const (
	articles = "CREATE TABLE articles (id SERIAL, title varchar(40) NOT NULL, view_count integer NOT NULL, likes integer NOT NULL); " +
		"INSERT INTO articles (id, title, view_count, likes) VALUES (7, 'a', 1000, 10), (8, 'b', 50, 20)"
	articleCounts = "SELECT id, view_count, likes FROM articles ORDER BY id"
	usersAndPosts = "CREATE TABLE users (id SERIAL); INSERT INTO users VALUES (1), (2); CREATE TABLE posts (id SERIAL); INSERT INTO posts VALUES (41), (42); "
	orderEvents   = "CREATE TABLE order_events (id SERIAL, kind varchar(9))"
	likes         = "CREATE TABLE likes (post_id integer, user_id integer, PRIMARY KEY (post_id, user_id)); INSERT INTO likes VALUES (1, 11), (1, 12)"
	carts         = "CREATE TABLE cart_items (user_id integer, sku varchar(9), quantity integer, note varchar(9), PRIMARY KEY (user_id, sku)); INSERT INTO cart_items VALUES (1, 'a', 1, NULL), "
	orderLines    = "CREATE TABLE order_lines (id SERIAL, order_id integer, sku varchar(9), qty integer, UNIQUE (order_id, sku))"
	products      = "CREATE TABLE products (id SERIAL, sold integer, price integer); INSERT INTO products VALUES (1, 100, 9)"
	timestamps    = "created_at timestamp NOT NULL, updated_at timestamp NOT NULL"
)

var applications = []application{
	{name: "a counter for each id", tables: articles, keys: "SET views:7 3; SET views:8 1", args: "--as increments",
		query: articleCounts, want: "7 1003 10, 8 51 20", left: "EXISTS views:7 = 0"},
	{name: "ids as fields", asks: true, tables: articles, keys: "HSET article:pv 7 3 8 1", args: "--as increments", query: articleCounts, want: "7 1003 10, 8 51 20"},
	{name: "a hash for each day", asks: true, tables: articles, keys: "HSET views_20260102 post-7 1; HSET views_20260103 post-7 2", args: "--as increments",
		query: articleCounts, want: "7 1003 10, 8 50 20"},
	{name: "a hash of counters", tables: articles, keys: "HSET article:7:stats views 3 likeCount -1; HSET article:8:stats likeCount 2", args: "--as increments",
		query: articleCounts, want: "7 1003 9, 8 50 22"},
	{name: "columns in fields", tables: articles, keys: "HSET article_counters 7:views 3 7:likes 1 8:likes 2", args: "--as increments",
		query: articleCounts, want: "7 1003 11, 8 50 22"},
	{name: "columns in keys", tables: articles, keys: "SET article:7:views 3; SET article:8:likes 2", args: "--keys article:*:* --table articles --as increments",
		query: articleCounts, want: "7 1003 10, 8 50 22"},
	{name: "a list of ids", tables: articles, keys: "RPUSH article_views 7 7 8", args: "--as increments", query: articleCounts, want: "7 1002 10, 8 51 20"},
	{name: "a list of deltas", asks: true, tables: articles, keys: `RPUSH article_likes {"article_id":7,"delta":2} {"article_id":7,"delta":-1}`, args: "--as increments",
		query: articleCounts, want: "7 1000 11, 8 50 20"},
	{name: "totals that grow", tables: articles, keys: "SET article:7:views 1200; SET article:8:views 1", args: "--as totals",
		query: articleCounts, want: "7 1200 10, 8 50 20", left: "GET article:7:views = 1200"},
	{name: "totals that fall", asks: true, tables: articles, keys: "ZADD article:likes 9 7 25 8", args: "--as totals", query: articleCounts, want: "7 1000 9, 8 50 25"},
	{name: "Django", tables: articles, keys: "SET :1:views:7 3", args: "--as increments", query: articleCounts, want: "7 1003 10, 8 50 20", left: "GET :1:views:7 = 0"},
	{name: "Django with a prefix", tables: articles, keys: "SET blog:1:article:7:views 3", args: "--as increments", query: articleCounts, want: "7 1003 10, 8 50 20"},
	{name: "Laravel", tables: articles, keys: "SET shop_database_article_views_7 3", args: "--as increments",
		query: articleCounts, want: "7 1003 10, 8 50 20", left: "GET shop_database_article_views_7 = 0"},
	{name: "Spring", tables: articles, keys: `HSET "article:viewCount" "7" 1200 "8" ["java.lang.Long",60]`, args: "--as totals", query: articleCounts, want: "7 1200 10, 8 60 20"},
	{name: "slugs", asks: true, tables: "CREATE TABLE pages (id SERIAL, slug varchar(20) NOT NULL UNIQUE, url varchar(20) UNIQUE, hits integer); INSERT INTO pages (slug, hits) VALUES ('hello', 5), ('bye', 6)",
		keys: "SET page:views:hello 1; SET page:views:bye 2", args: "--as increments", query: "SELECT slug, hits FROM pages ORDER BY id", want: "hello 6, bye 8"},
	{name: "a row for each day",
		tables: "CREATE TABLE daily_stats (id SERIAL, post_id integer NOT NULL, day date NOT NULL, views integer NOT NULL, clicks integer NOT NULL, " + timestamps + ", UNIQUE (day, post_id))",
		keys:   "SET views:7:20260102 3; SET views:7:20260103 4", args: "--as increments", query: "SELECT post_id, views, clicks FROM daily_stats WHERE day = '2026-01-03'", want: "7 4 0"},
	{name: "a hash for each day and a row for each page", tables: "CREATE TABLE page_views (day date, path varchar(40), total integer, PRIMARY KEY (day, path))",
		keys: "HSET page_views:2026-01-02 /a 1 /b 2", args: "--as increments", query: "SELECT path, total FROM page_views WHERE day = '2026-01-02' ORDER BY path", want: "/a 1, /b 2"},
	{name: "a row for each hour", tables: "CREATE TABLE api_usage (api_key varchar(9), hour timestamp, requests integer NOT NULL, PRIMARY KEY (api_key, hour))",
		keys: "SET usage:key1:2026010215 3", args: "--as increments", query: "SELECT api_key, requests FROM api_usage WHERE hour = '2026-01-02 15:00:00'", want: "key1 3"},
	{name: "no index", asks: true, tables: "CREATE TABLE post_views (id SERIAL, post_id integer NOT NULL, total integer NOT NULL); INSERT INTO post_views (post_id, total) VALUES (2, 10), (1, 20)",
		keys: "SET views:1 3; SET views:3 4", args: "--as increments", query: "SELECT post_id, total FROM post_views ORDER BY post_id", want: "1 23, 2 10, 3 4"},
	{name: "ids in the values", tables: "CREATE TABLE tag_pulls (id SERIAL, repo_id integer NOT NULL, tag varchar(20) NOT NULL, pull_count integer NOT NULL, last_pull_at timestamp NULL, UNIQUE (repo_id, tag))",
		keys: "HSET pulls:9f8e7d6c5b4a3f2e repo_id 3 tag latest pulls 2 last_pull 1767225600", args: "--as increments",
		query: "SELECT repo_id, tag, pull_count FROM tag_pulls WHERE last_pull_at = '2026-01-01 00:00:00'", want: "3 latest 2"},
	{name: "last seen", tables: "CREATE TABLE users (id SERIAL, name varchar(9) NOT NULL, last_seen_at timestamp NULL); INSERT INTO users (name) VALUES ('ann')",
		keys: "ZADD last_seen 1767225600000 1", args: "--as totals", query: "SELECT name FROM users WHERE last_seen_at = '2026-01-01 00:00:00'", want: "ann"},
	{name: "last seen on each day", tables: lastSeen, keys: dailySeen, args: "--keys seen_at_* --table users --as totals", query: seenLast, want: "ann, bob"},
	{name: "numbers that look like ids", tables: "CREATE TABLE posts (id SERIAL, used integer, likes integer); INSERT INTO posts VALUES (1, 2, 2), (2, 1, 1)",
		keys: "MSET used:1 5 used:2 7", args: "--as increments", query: "SELECT used FROM posts ORDER BY id", want: "7, 8"},
	{name: "pairs", asks: true, tables: usersAndPosts + "CREATE TABLE likes (id SERIAL, post_id integer NOT NULL, user_id integer NOT NULL, status integer NOT NULL, " + timestamps + ", UNIQUE (post_id, user_id))",
		keys: "HSET user_likes 1::42 1 2::41 0", args: "--as queue", query: "SELECT user_id, post_id, status FROM likes ORDER BY user_id", want: "1 42 1, 2 41 0", left: "EXISTS user_likes = 0"},
	{name: "pairs without an index", asks: true, tables: usersAndPosts + "CREATE TABLE likes (id SERIAL, post_id integer NOT NULL, user_id integer NOT NULL, status integer NOT NULL); INSERT INTO likes (post_id, user_id, status) VALUES (42, 1, 1)",
		keys: "HSET likes 1::42 0 2::41 1", args: "--as queue", query: "SELECT user_id, post_id, status FROM likes ORDER BY user_id", want: "1 42 0, 2 41 1"},
	{name: "a poll", asks: true, tables: "CREATE TABLE poll_options (id SERIAL, poll_id integer NOT NULL, label varchar(9) NOT NULL, votes integer NOT NULL); INSERT INTO poll_options VALUES (3, 1, 'a', 5)",
		keys: "HSET poll:1:votes 3 2", args: "--as increments", query: "SELECT votes FROM poll_options", want: "7"},
	{name: "sets of likes", tables: "CREATE TABLE likes (user_id integer, post_id integer, created_at timestamp NOT NULL, PRIMARY KEY (user_id, post_id)); INSERT INTO likes VALUES (1, 42, '2026-01-01 00:00:00')",
		keys: "SADD post:42:likes 1 2", args: "--as copy", query: "SELECT user_id, post_id FROM likes ORDER BY user_id", want: "1 42, 2 42"},
	{name: "followers", asks: true, tables: "CREATE TABLE follows (follower_id integer, followee_id integer, PRIMARY KEY (follower_id, followee_id))",
		keys: "SADD followers:1 2", args: "--as queue", query: "SELECT follower_id, followee_id FROM follows", want: "2 1"},
	{name: "a cart", asks: true, tables: "CREATE TABLE cart_items (id SERIAL, user_id integer NOT NULL, sku varchar(20) NOT NULL, quantity integer NOT NULL, UNIQUE (user_id, sku)); " +
		"INSERT INTO cart_items (user_id, sku, quantity) VALUES (7, 'sku_1', 1)",
		keys: "HSET cart:7 sku_1 2 sku_2 5", args: "--as copy", query: "SELECT user_id, sku, quantity FROM cart_items ORDER BY sku", want: "7 sku_1 2, 7 sku_2 5"},
	{name: "a cart as JSON", asks: true, tables: "CREATE TABLE cart_items (product_id integer, user_id integer, quantity integer NOT NULL, PRIMARY KEY (product_id, user_id))",
		keys: `SET cart:7 {"items":[{"productId":3,"qty":2},{"productId":4,"qty":1}]}`, args: "--as copy",
		query: "SELECT user_id, product_id, quantity FROM cart_items ORDER BY product_id", want: "7 3 2, 7 4 1"},
	{name: "a leaderboard", tables: "CREATE TABLE leaderboard (player varchar(20) PRIMARY KEY, points integer NOT NULL, updated_at timestamp NOT NULL)",
		keys: "ZADD game:leaderboard 5 ann 7 bob", args: "--as copy", query: "SELECT player, points FROM leaderboard ORDER BY player", want: "ann 5, bob 7"},
	{name: "cached objects", asks: true, tables: "CREATE TABLE users (id SERIAL, user_name varchar(20) NOT NULL, city varchar(20)); INSERT INTO users (user_name) VALUES ('old'), ('newer')",
		keys: `SET cache:user:1 {"id":1,"name":"Ann","address":{"city":"Rome"}}; SET cache:user:2 {"id":2,"name":"older"}; SADD dirty:users 1`,
		args: "--keys cache:user:* --table users --as copy", query: "SELECT user_name, city FROM users ORDER BY id", want: "Ann Rome, newer "},
	{name: "quoted texts", tables: "CREATE TABLE members (id SERIAL, name varchar(20), age integer)",
		keys: `HSET member:1 "name" "Ann" "age" 31`, query: "SELECT id, name, age FROM members", want: "1 Ann 31"},
	{name: "a whole hash", asks: true, tables: "CREATE TABLE sessions (id varchar(20) PRIMARY KEY, data text NOT NULL); INSERT INTO sessions VALUES ('abc', '')",
		keys: "HSET session:abc theme dark", args: "--keys session:* --table sessions --as copy", query: "SELECT id FROM sessions WHERE data LIKE '%dark%'", want: "abc"},
	{name: "a queue", asks: true, tables: "CREATE TABLE visits (id SERIAL, user_id integer NOT NULL, url varchar(20) NOT NULL, visited_at timestamp NOT NULL, created_at timestamp NOT NULL)",
		keys: `LPUSH events {"user":{"id":7},"url":"/a","ts":1767225600} {"user":{"id":8},"url":"/b","ts":1767225601}`, args: "--keys events --table visits --as queue",
		query: "SELECT user_id, url FROM visits WHERE visited_at < '2026-01-02' ORDER BY id", want: "7 /a, 8 /b", left: "EXISTS events = 0"},
	{name: "a queue of Jackson", asks: true, tables: "CREATE TABLE sys_log (id SERIAL, operation varchar(9), create_time timestamp NULL)",
		keys:  `RPUSH sys:log ["com.example.Log",{"operation":"login","createTime":["java.util.Date",1767225600000]}]`,
		query: "SELECT operation FROM sys_log WHERE create_time = '2026-01-01 00:00:00'", want: "login"},
	{name: "a queue for each room", asks: true, tables: "CREATE TABLE messages (id SERIAL, room_id integer NOT NULL, body varchar(20) NOT NULL, created_at timestamp NOT NULL)",
		keys: "RPUSH room:3:messages hello bye", query: "SELECT room_id, body FROM messages ORDER BY id", want: "3 hello, 3 bye"},
	{name: "a queue of lines", asks: true, tables: "CREATE TABLE clicks (id SERIAL, user_id integer, url varchar(20))",
		keys: "RPUSH clicks 7|/a 8|/b", query: "SELECT user_id, url FROM clicks ORDER BY id", want: "7 /a, 8 /b"},
	{name: "a queue of updates", asks: true, tables: "CREATE TABLE tasks (id SERIAL, name varchar(9) NOT NULL, state varchar(9), progress integer); INSERT INTO tasks (name, state) VALUES ('a', 'new')",
		keys: `RPUSH task_updates {"task_id":1,"state":"busy"} {"task_id":1,"progress":5}`, query: "SELECT name, state, progress FROM tasks", want: "a busy 5"},
	{name: "a queue of orders", asks: true, tables: "CREATE TABLE order_items (id SERIAL, order_id integer NOT NULL, sku varchar(9) NOT NULL, price decimal(8,2) NOT NULL)",
		keys: `RPUSH orders {"id":5,"items":[{"sku":"a","price":1.25},{"sku":"b","price":2.75}]}`, query: "SELECT order_id, sku, price FROM order_items ORDER BY id", want: "5 a 1.25, 5 b 2.75"},
	{name: "a stream", asks: true, tables: "CREATE TABLE readings (id SERIAL, sensor varchar(9) NOT NULL, celsius integer, created_at timestamp NOT NULL); " +
		"INSERT INTO readings (sensor, celsius, created_at) VALUES ('a', 1, '2026-01-01 00:00:00')",
		keys:  `XADD readings 1-1 sensor a data {"celsius":1}; XADD readings 1-2 sensor b data {"celsius":2}; XGROUP CREATE readings writers 1-1`,
		query: "SELECT sensor, celsius FROM readings ORDER BY id", want: "a 1, b 2"},
	{name: "a stream that a mailer reads", asks: true, tables: orderEvents, keys: "XADD order_events 1-1 kind paid; XGROUP CREATE order_events mailer 1-1; XGROUP CREATE order_events lockkeeper 0",
		query: "SELECT kind FROM order_events", want: "paid"},
	{name: "a stream whose group has written no row", asks: true, tables: orderEvents, keys: "XADD order_events 1-1 kind paid; XGROUP CREATE order_events g1 1-1",
		query: "SELECT kind FROM order_events", want: "paid"},
	{name: "a queue with ids of its own", asks: true, tables: "CREATE TABLE messages (id SERIAL, room_id integer NOT NULL, body varchar(9) NOT NULL); INSERT INTO messages (room_id, body) VALUES (9, 'old')",
		keys: `RPUSH room:3:messages {"id":1,"body":"new"}`, query: "SELECT body FROM messages ORDER BY id", want: "old, new"},
	{name: "a version that equals the id", asks: true, tables: "CREATE TABLE page (id bigint PRIMARY KEY, hits bigint, lockkeeper_version bigint NOT NULL DEFAULT 0); INSERT INTO page VALUES (1, 5, 1)",
		keys: "HSET page:1 hits 9", args: "--keys page:* --table page", query: "SELECT id, hits FROM page", want: "1 9"},
	{name: "a field with a shorter name", asks: true, tables: "CREATE TABLE logins (id SERIAL, user_id integer, ip_address varchar(20), revoked_at timestamp NULL)",
		keys: `RPUSH logins {"userId":1,"ip":"::1","time":1767225600}`, query: "SELECT ip_address FROM logins WHERE revoked_at IS NULL", want: "::1"},
	{name: "a row for each month", asks: true, tables: "CREATE TABLE monthly_usage (user_id integer, month date, calls integer, PRIMARY KEY (user_id, month)); INSERT INTO monthly_usage VALUES (7, '2026-11-01', 100)",
		keys: "SET usage:7:2026-12 5", args: "--as increments", query: "SELECT calls FROM monthly_usage WHERE month = '2026-12-01'", want: "5"},
	{name: "the id of a deleted row", tables: "CREATE TABLE posts (id SERIAL, title varchar(9), views integer); INSERT INTO posts (title, views) VALUES ('a', 1)",
		keys: "MSET views:1 5 views:9 4", args: "--as totals", query: "SELECT id, views FROM posts", want: "1 5"},
	{name: "likers", tables: likes, keys: "SADD post:1:likers 11 12 13", args: "--as copy", query: "SELECT user_id FROM likes ORDER BY 1", want: "11, 12, 13", note: "missing: delete"},
	{name: "likers that expire", tables: likes, keys: "SADD post:1:likers 12 13; EXPIRE post:1:likers 86400", args: "--as copy",
		query: "SELECT user_id FROM likes ORDER BY 1", want: "11, 12, 13"},
	{name: "fields that are no counters", asks: true, tables: "CREATE TABLE stats (post_id integer PRIMARY KEY, views integer, last_viewer integer, avg_rating integer, max_online integer, rating_sum integer); " +
		"INSERT INTO stats VALUES (1, 100, 7, 5, 10, 20)", keys: "HSET stats:1 views 5 last_viewer 9 avg_rating 4 max_online 8 rating_sum 3", args: "--as increments",
		query: "SELECT * FROM stats", want: "1 105 9 4 10 23"},
	{name: "keys that are no counters", asks: true, tables: products, keys: "MSET product:1:sold 5 product:1:price 8", args: "--keys product:*:* --table products --as increments",
		query: "SELECT sold, price FROM products", want: "105 8"},
	{name: "kept keys that are no counters", tables: products, keys: "MSET :1:product:1:sold 5 :1:product:1:price 8", args: "--keys :1:product:*:* --table products --as increments",
		query: "SELECT sold, price FROM products", want: "105 9", left: "GET :1:product:1:price = 8", note: `"price" are not mapped`},
	{name: "a queue of amounts for each day", asks: true, tables: "CREATE TABLE api_calls (account_id integer, day date, calls integer, PRIMARY KEY (account_id, day)); INSERT INTO api_calls VALUES (1, '2026-01-02', 100)",
		keys: `RPUSH q {"account_id":1,"day":"2026-01-02","calls":2}`, args: "--keys q --table api_calls --as queue", query: "SELECT calls FROM api_calls", want: "102"},
	{name: "a queue of amounts that share a row", asks: true, tables: orderLines, keys: `RPUSH q {"order_id":1,"sku":"a","qty":2} {"order_id":1,"sku":"a","qty":3}`,
		args: "--keys q --table order_lines --as queue", query: "SELECT qty FROM order_lines", want: "5"},
	{name: "columns with units", asks: true, tables: "CREATE TABLE rentals (id SERIAL, position_seconds integer, unit_price integer)", keys: `SET rental:1 {"position":120,"price":3}`,
		args: "--keys rental:* --table rentals --as copy", query: "SELECT position_seconds, unit_price FROM rentals", want: "120 3"},
	{name: "a queue for the key of another table", asks: true, tables: "CREATE TABLE seen (user_id integer PRIMARY KEY, page varchar(9))", keys: `RPUSH seen {"user_id":7,"page":"/a"}`,
		query: "SELECT * FROM seen", want: "7 /a"},
	{name: "the whole id in a field", tables: telemetry, keys: `RPUSH device-01 {"device_id":"device-01","celsius":3}`, args: "--keys device-* --table telemetry --as queue",
		query: "SELECT device_id FROM telemetry", want: "device-01"},
	{name: "the whole id in the name", asks: true, tables: telemetry, keys: `RPUSH telemetry:device-01 {"celsius":3}`, query: "SELECT device_id FROM telemetry", want: "device-01"},
	{name: "nulls in a queue of updates", asks: true, tables: "CREATE TABLE history (user_id integer PRIMARY KEY, agent varchar(9), ended varchar(9), note varchar(9)); INSERT INTO history VALUES (1, 'a', 'May', 'x'), (2, 'a', NULL, 'y')",
		keys:  `RPUSH history {"user_id":1,"agent":"b","ended":null,"note":null} {"user_id":2,"agent":"b","ended":"June","note":null}`,
		query: "SELECT * FROM history ORDER BY 1", want: "1 b May x, 2 b June y", note: "note: {type: text, merge: first}"},
	{name: "pairs with a state and a time", asks: true, tables: "CREATE TABLE user_likes (id SERIAL, created_at timestamp NULL, updated_at timestamp NULL, deleted_at timestamp NULL, user_id integer, answer_id integer, status integer); " +
		"INSERT INTO user_likes (user_id, answer_id, status) VALUES (3, 9, 1)", keys: "HSET user_like_record 3:9 0:1767225600 4:8 1:1767225600", args: "--as queue",
		query: "SELECT user_id, answer_id, status FROM user_likes WHERE deleted_at IS NULL AND updated_at = '2026-01-01 00:00:00' ORDER BY 1", want: "3 9 0, 4 8 1"},
	{name: "a new table of counters", keys: "HSET plays:20260102 7 3", args: "--as increments", query: "SELECT id, value FROM plays WHERE day = '2026-01-02'", want: "7 3", left: "EXISTS plays:20260102 = 0"},
	{name: "a new table for a queue", keys: `RPUSH events {"path":"/"} {"path":"/"}`, args: "--as queue", query: "SELECT path FROM events", want: "/, /"},
}

// A newUser has an application, and knows only the commands.
type newUser struct {
	t     *testing.T
	redis *redistest.Server
	db    *sql.DB
	env   []string
}

func (app application) install(t *testing.T, database storetest.Database) *newUser {
	u := &newUser{t: t, redis: redistest.Start(t), db: database.Open(t)}
	u.env = []string{"LOCKKEEPER_REDIS=" + u.redis.URL(), cli.EnvDatabase + "=" + database.URL}
	if parsed, err := url.Parse(database.URL); err == nil && parsed.User != nil {
		password, _ := parsed.User.Password()
		u.env = append(u.env, cli.EnvDatabasePassword+"="+password)
	}
	serial := map[sqlfence.Dialect]string{sqlfence.SQLite: "INTEGER PRIMARY KEY", sqlfence.Postgres: "serial PRIMARY KEY"}[database.Kind]
	tables := strings.ReplaceAll(app.tables, "SERIAL", cmp.Or(serial, "integer AUTO_INCREMENT PRIMARY KEY"))
	if database.IsMySQL() {
		tables = strings.ReplaceAll(tables, " timestamp", " datetime(6)")
	}
	for statement := range strings.SplitSeq(tables, "; ") {
		if statement != "" {
			storetest.Exec(t, u.db, statement)
		}
	}
	for command := range strings.SplitSeq(app.keys, "; ") {
		u.redis.Do(t, strings.Fields(command)...)
	}
	return u
}

func (u *newUser) runInit(args ...string) clitest.Result {
	return clitest.RunWithEnv(u.t, u.env, append([]string{"flush", "init"}, args...)...)
}

var (
	printedCommand = regexp.MustCompile(`(?m)lockkeeper flush init( -.*)?$`)
	commentBreak   = regexp.MustCompile(`\n *# *`)
	shellWord      = regexp.MustCompile(`'[^']*'|\S+`)
)

// commandsIn returns the arguments of each command of init in a text.
func commandsIn(text string) (commands [][]string) {
	for _, match := range printedCommand.FindAllStringSubmatch(text, -1) {
		var args []string
		for _, word := range shellWord.FindAllString(match[1], -1) {
			args = append(args, strings.Trim(word, "'"))
		}
		commands = append(commands, args)
	}
	return commands
}

// firstCommand returns the arguments of an application, after those of the first listed command if they have no keys.
func (u *newUser) firstCommand(app application) []string {
	args := strings.Fields(app.args)
	if slices.Contains(args, "--keys") {
		return args
	}
	list := u.runInit()
	list.Assert(u.t, cli.ExitOK, "lockkeeper flush init --redis "+u.redis.URL()+" --keys", "")
	u.t.Log(list.Stdout)
	return append(commandsIn(list.Stdout)[0], args...)
}

// takeFirstOptions runs init, and answers each question with its first option. It returns the file.
func (u *newUser) takeFirstOptions(args []string) (file string, wasAsked bool) {
	u.t.Helper()
	for range 4 {
		r := u.runInit(args...)
		u.t.Log(r.Stdout, r.Stderr)
		commands := commandsIn(r.Stderr)
		if r.Code == cli.ExitOK || len(commands) == 0 {
			return fillFirstOptions(r.Stdout), wasAsked || r.Code != cli.ExitOK
		}
		args, wasAsked = commands[0], true
	}
	u.t.Fatal("the questions have no end")
	return "", true
}

var firstOption = regexp.MustCompile(`# Replace (\S+) with one of these:\n *#   (.*?)(?: +# .*)?\n`)

// fillFirstOptions puts the first option of each question into the blank above it.
func fillFirstOptions(file string) string {
	for at := firstOption.FindStringSubmatchIndex(file); at != nil; at = firstOption.FindStringSubmatchIndex(file) {
		before, blank, option, after := file[:at[0]], file[at[2]:at[3]], file[at[4]:at[5]], file[at[1]:]
		i := strings.LastIndex(before, blank)
		before = before[:i] + option + before[i+len(blank):]
		file = before + "\n" + after
	}
	return file
}

// selectText returns the rows of a query, with spaces between their values.
func (u *newUser) selectText(query string) string {
	u.t.Helper()
	found, err := u.db.QueryContext(u.t.Context(), query)
	require.NoError(u.t, err)
	defer func() { _ = found.Close() }()
	names, _ := found.Columns()
	var lines []string
	for found.Next() {
		values, into, texts := make([]sql.NullString, len(names)), make([]any, len(names)), make([]string, len(names))
		for i := range values {
			into[i] = &values[i]
		}
		require.NoError(u.t, found.Scan(into...))
		for i := range values {
			texts[i] = values[i].String
		}
		lines = append(lines, strings.Join(texts, " "))
	}
	return strings.Join(lines, ", ")
}

func (u *newUser) wantRows(query, want string) {
	u.t.Helper()
	assert.Equal(u.t, u.selectText(query), want, query)
}

// onEachDatabase runs a test on SQLite, and unless the tests are short, on the other databases too.
func onEachDatabase(t *testing.T, test func(t *testing.T, database storetest.Database)) {
	kinds := storetest.Installed()
	if testing.Short() {
		kinds = kinds[:1]
	}
	storetest.ForDatabases(t, kinds, test)
}

func TestInitFindsTheJob(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, app := range applications {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			onEachDatabase(t, func(t *testing.T, database storetest.Database) {
				u := app.install(t, database)
				file, wasAsked := u.takeFirstOptions(u.firstCommand(app))
				assert.Equal(t, wasAsked, app.asks, "init has asked")
				flushFile(t, u.env, file)
				if !regexp.MustCompile(app.note).MatchString(commentBreak.ReplaceAllString(file, " ")) {
					t.Errorf("no comment fits %s", app.note)
				}
				u.wantRows(app.query, app.want)
				if command, want, isGiven := strings.Cut(app.left, " = "); isGiven {
					assert.Equal(t, fmt.Sprint(u.redis.Do(t, strings.Fields(command)...)), want, command)
				}
			})
		})
	}
}
