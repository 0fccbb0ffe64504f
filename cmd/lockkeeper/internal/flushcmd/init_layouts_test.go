package flushcmd

import (
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestInitGeneratesWorkingConfig(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	for _, app := range applications {
		t.Run(app.name, func(t *testing.T) {
			t.Parallel()
			forEachDatabase(t, func(t *testing.T, database storetest.Database) {
				fixture := app.install(t, database)

				file, wasAsked := fixture.takeFirstOptions(fixture.firstCommand(app))
				assert.Equal(t, wasAsked, app.wantQuestion, "whether init asked a question")
				assert.Contains(t, commentBreak.ReplaceAllString(file, " "), app.wantText)

				flushFile(t, fixture.env, file)
				fixture.assertRows(app.query, app.wantRows)
				if app.command != "" {
					reply := fixture.redis.Do(t, strings.Fields(app.command)...)
					assert.Equal(t, fmt.Sprint(reply), app.wantReply, app.command)
				}
			})
		})
	}
}

var applications = []application{
	{name: "a counter for each id", tables: articles, keys: "SET views:7 3; SET views:8 1", args: "--as increments",
		query: articleCounts, wantRows: "7 1003 10, 8 51 20", command: "EXISTS views:7", wantReply: "0"},
	{name: "ids as fields", tables: articles, keys: "HSET article:pv 7 3 8 1", args: "--as increments",
		wantQuestion: true, query: articleCounts, wantRows: "7 1003 10, 8 51 20"},
	{name: "a hash for each day", tables: articles,
		keys: "HSET views_20260102 post-7 1; HSET views_20260103 post-7 2", args: "--as increments", wantQuestion: true,
		query: articleCounts, wantRows: "7 1003 10, 8 50 20"},
	{name: "a hash of counters", tables: articles,
		keys: "HSET article:7:stats views 3 likeCount -1; HSET article:8:stats likeCount 2", args: "--as increments",
		query: articleCounts, wantRows: "7 1003 9, 8 50 22"},
	{name: "columns in fields", tables: articles, keys: "HSET article_counters 7:views 3 7:likes 1 8:likes 2",
		args: "--as increments", query: articleCounts, wantRows: "7 1003 11, 8 50 22"},
	{name: "columns in keys", tables: articles, keys: "SET article:7:views 3; SET article:8:likes 2",
		args:  "--keys article:*:* --table articles --as increments",
		query: articleCounts, wantRows: "7 1003 10, 8 50 22"},
	{name: "a list of ids", tables: articles, keys: "RPUSH article_views 7 7 8", args: "--as increments",
		query: articleCounts, wantRows: "7 1002 10, 8 51 20"},
	{name: "a list of deltas", tables: articles,
		keys: `RPUSH article_likes {"article_id":7,"delta":2} {"article_id":7,"delta":-1}`, args: "--as increments",
		wantQuestion: true, query: articleCounts, wantRows: "7 1000 11, 8 50 20"},
	{name: "totals that grow", tables: articles, keys: "SET article:7:views 1200; SET article:8:views 1",
		args:  "--as totals",
		query: articleCounts, wantRows: "7 1200 10, 8 50 20", command: "GET article:7:views", wantReply: "1200"},
	{name: "totals that decrease", tables: articles, keys: "ZADD article:likes 9 7 25 8", args: "--as totals",
		wantQuestion: true, query: articleCounts, wantRows: "7 1000 9, 8 50 25"},
	{name: "Django", tables: articles, keys: "SET :1:views:7 3", args: "--as increments",
		query: articleCounts, wantRows: "7 1003 10, 8 50 20", command: "GET :1:views:7", wantReply: "0"},
	{name: "Django with a prefix", tables: articles, keys: "SET blog:1:article:7:views 3", args: "--as increments",
		query: articleCounts, wantRows: "7 1003 10, 8 50 20"},
	{name: "Laravel", tables: articles, keys: "SET shop_database_article_views_7 3", args: "--as increments",
		query: articleCounts, wantRows: "7 1003 10, 8 50 20", command: "GET shop_database_article_views_7",
		wantReply: "0"},
	{name: "Spring", tables: articles, keys: `HSET "article:viewCount" "7" 1200 "8" ["java.lang.Long",60]`,
		args: "--as totals", query: articleCounts, wantRows: "7 1200 10, 8 60 20"},
	{name: "slugs",
		tables: "CREATE TABLE pages (id SERIAL, slug varchar(20) NOT NULL UNIQUE, url varchar(20) UNIQUE, " +
			"hits integer); INSERT INTO pages (slug, hits) VALUES ('hello', 5), ('bye', 6)",
		keys: "SET page:views:hello 1; SET page:views:bye 2", args: "--as increments", wantQuestion: true,
		query: "SELECT slug, hits FROM pages ORDER BY id", wantRows: "hello 6, bye 8"},
	{name: "a row for each day",
		tables: "CREATE TABLE daily_stats (id SERIAL, post_id integer NOT NULL, day date NOT NULL, " +
			"views integer NOT NULL, clicks integer NOT NULL, " + timestamps + ", UNIQUE (day, post_id))",
		keys: "SET views:7:20260102 3; SET views:7:20260103 4", args: "--as increments",
		query: "SELECT post_id, views, clicks FROM daily_stats WHERE day = '2026-01-03'", wantRows: "7 4 0"},
	{name: "a hash for each day and a row for each page",
		tables: "CREATE TABLE page_views (day date, path varchar(40), total integer, PRIMARY KEY (day, path))",
		keys:   "HSET page_views:2026-01-02 /a 1 /b 2", args: "--as increments",
		query: "SELECT path, total FROM page_views WHERE day = '2026-01-02' ORDER BY path", wantRows: "/a 1, /b 2"},
	{name: "a row for each hour",
		tables: "CREATE TABLE api_usage (api_key varchar(9), hour timestamp, requests integer NOT NULL, " +
			"PRIMARY KEY (api_key, hour))",
		keys: "SET usage:key1:2026010215 3", args: "--as increments",
		query: "SELECT api_key, requests FROM api_usage WHERE hour = '2026-01-02 15:00:00'", wantRows: "key1 3"},
	{name: "no index",
		tables: "CREATE TABLE post_views (id SERIAL, post_id integer NOT NULL, total integer NOT NULL); " +
			"INSERT INTO post_views (post_id, total) VALUES (2, 10), (1, 20)",
		keys: "SET views:1 3; SET views:3 4", args: "--as increments", wantQuestion: true,
		query: "SELECT post_id, total FROM post_views ORDER BY post_id", wantRows: "1 23, 2 10, 3 4"},
	{name: "ids in the values",
		tables: "CREATE TABLE tag_pulls (id SERIAL, repo_id integer NOT NULL, tag varchar(20) NOT NULL, " +
			"pull_count integer NOT NULL, last_pull_at timestamp NULL, UNIQUE (repo_id, tag))",
		keys: "HSET pulls:9f8e7d6c5b4a3f2e repo_id 3 tag latest pulls 2 last_pull 1767225600", args: "--as increments",
		query:    "SELECT repo_id, tag, pull_count FROM tag_pulls WHERE last_pull_at = '2026-01-01 00:00:00'",
		wantRows: "3 latest 2"},
	{name: "last seen",
		tables: "CREATE TABLE users (id SERIAL, name varchar(9) NOT NULL, last_seen_at timestamp NULL); " +
			"INSERT INTO users (name) VALUES ('ann')",
		keys: "ZADD last_seen 1767225600000 1", args: "--as totals",
		query: "SELECT name FROM users WHERE last_seen_at = '2026-01-01 00:00:00'", wantRows: "ann"},
	{name: "last seen on each day", tables: lastSeen, keys: dailySeen,
		args: "--keys seen_at_* --table users --as totals", query: seenLast, wantRows: "ann, bob"},
	{name: "numbers that look like ids",
		tables: "CREATE TABLE posts (id SERIAL, used integer, likes integer); " +
			"INSERT INTO posts VALUES (1, 2, 2), (2, 1, 1)",
		keys: "MSET used:1 5 used:2 7", args: "--as increments",
		query: "SELECT used FROM posts ORDER BY id", wantRows: "7, 8"},
	{name: "pairs",
		tables: usersAndPosts + "CREATE TABLE likes (id SERIAL, post_id integer NOT NULL, user_id integer NOT NULL, " +
			"status integer NOT NULL, " + timestamps + ", UNIQUE (post_id, user_id))",
		keys: "HSET user_likes 1::42 1 2::41 0", args: "--as queue", wantQuestion: true,
		query: "SELECT user_id, post_id, status FROM likes ORDER BY user_id", wantRows: "1 42 1, 2 41 0",
		command: "EXISTS user_likes", wantReply: "0"},
	{name: "pairs without an index",
		tables: usersAndPosts + "CREATE TABLE likes (id SERIAL, post_id integer NOT NULL, user_id integer NOT NULL, " +
			"status integer NOT NULL); INSERT INTO likes (post_id, user_id, status) VALUES (42, 1, 1)",
		keys: "HSET likes 1::42 0 2::41 1", args: "--as queue", wantQuestion: true,
		query: "SELECT user_id, post_id, status FROM likes ORDER BY user_id", wantRows: "1 42 0, 2 41 1"},
	{name: "a poll",
		tables: "CREATE TABLE poll_options (id SERIAL, poll_id integer NOT NULL, label varchar(9) NOT NULL, " +
			"votes integer NOT NULL); INSERT INTO poll_options VALUES (3, 1, 'a', 5)",
		keys: "HSET poll:1:votes 3 2", args: "--as increments", wantQuestion: true,
		query: "SELECT votes FROM poll_options", wantRows: "7"},
	{name: "sets of likes",
		tables: "CREATE TABLE likes (user_id integer, post_id integer, created_at timestamp NOT NULL, " +
			"PRIMARY KEY (user_id, post_id)); INSERT INTO likes VALUES (1, 42, '2026-01-01 00:00:00')",
		keys: "SADD post:42:likes 1 2", args: "--as copy",
		query: "SELECT user_id, post_id FROM likes ORDER BY user_id", wantRows: "1 42, 2 42"},
	{name: "followers",
		tables: "CREATE TABLE follows (follower_id integer, followee_id integer, PRIMARY KEY (follower_id, followee_id))",
		keys:   "SADD followers:1 2", args: "--as queue", wantQuestion: true,
		query: "SELECT follower_id, followee_id FROM follows", wantRows: "2 1"},
	{name: "a cart",
		tables: "CREATE TABLE cart_items (id SERIAL, user_id integer NOT NULL, sku varchar(20) NOT NULL, " +
			"quantity integer NOT NULL, UNIQUE (user_id, sku)); " +
			"INSERT INTO cart_items (user_id, sku, quantity) VALUES (7, 'sku_1', 1)",
		keys: "HSET cart:7 sku_1 2 sku_2 5", args: "--as copy", wantQuestion: true,
		query: "SELECT user_id, sku, quantity FROM cart_items ORDER BY sku", wantRows: "7 sku_1 2, 7 sku_2 5"},
	{name: "a cart as JSON",
		tables: "CREATE TABLE cart_items (product_id integer, user_id integer, quantity integer NOT NULL, " +
			"PRIMARY KEY (product_id, user_id))",
		keys: `SET cart:7 {"items":[{"productId":3,"qty":2},{"productId":4,"qty":1}]}`, args: "--as copy",
		wantQuestion: true,
		query:        "SELECT user_id, product_id, quantity FROM cart_items ORDER BY product_id", wantRows: "7 3 2, 7 4 1"},
	{name: "a leaderboard",
		tables: "CREATE TABLE leaderboard (player varchar(20) PRIMARY KEY, points integer NOT NULL, " +
			"updated_at timestamp NOT NULL)",
		keys: "ZADD game:leaderboard 5 ann 7 bob", args: "--as copy",
		query: "SELECT player, points FROM leaderboard ORDER BY player", wantRows: "ann 5, bob 7"},
	{name: "cached objects",
		tables: "CREATE TABLE users (id SERIAL, user_name varchar(20) NOT NULL, city varchar(20)); " +
			"INSERT INTO users (user_name) VALUES ('old'), ('newer')",
		keys: `SET cache:user:1 {"id":1,"name":"Ann","address":{"city":"Rome"}}; ` +
			`SET cache:user:2 {"id":2,"name":"older"}; SADD dirty:users 1`,
		args: "--keys cache:user:* --table users --as copy", wantQuestion: true,
		query: "SELECT user_name, city FROM users ORDER BY id", wantRows: "Ann Rome, newer "},
	{name: "quoted strings", tables: "CREATE TABLE members (id SERIAL, name varchar(20), age integer)",
		keys: `HSET member:1 "name" "Ann" "age" 31`, query: "SELECT id, name, age FROM members", wantRows: "1 Ann 31"},
	{name: "a whole hash",
		tables: "CREATE TABLE sessions (id varchar(20) PRIMARY KEY, data text NOT NULL); " +
			"INSERT INTO sessions VALUES ('abc', '')",
		keys: "HSET session:abc theme dark", args: "--keys session:* --table sessions --as copy", wantQuestion: true,
		query: "SELECT id FROM sessions WHERE data LIKE '%dark%'", wantRows: "abc"},
	{name: "a queue",
		tables: "CREATE TABLE visits (id SERIAL, user_id integer NOT NULL, url varchar(20) NOT NULL, " +
			"visited_at timestamp NOT NULL, created_at timestamp NOT NULL)",
		keys: `LPUSH events {"user":{"id":7},"url":"/a","ts":1767225600} {"user":{"id":8},"url":"/b","ts":1767225601}`,
		args: "--keys events --table visits --as queue", wantQuestion: true,
		query: "SELECT user_id, url FROM visits WHERE visited_at < '2026-01-02' ORDER BY id", wantRows: "7 /a, 8 /b",
		command: "EXISTS events", wantReply: "0"},
	{name: "a queue serialized by Jackson",
		tables:       "CREATE TABLE sys_log (id SERIAL, operation varchar(9), create_time timestamp NULL)",
		keys:         `RPUSH sys:log ["com.example.Log",{"operation":"login","createTime":["java.util.Date",1767225600000]}]`,
		wantQuestion: true,
		query:        "SELECT operation FROM sys_log WHERE create_time = '2026-01-01 00:00:00'", wantRows: "login"},
	{name: "a queue for each room",
		tables: "CREATE TABLE messages (id SERIAL, room_id integer NOT NULL, body varchar(20) NOT NULL, " +
			"created_at timestamp NOT NULL)",
		keys: "RPUSH room:3:messages hello bye", wantQuestion: true,
		query: "SELECT room_id, body FROM messages ORDER BY id", wantRows: "3 hello, 3 bye"},
	{name: "a queue of lines", tables: "CREATE TABLE clicks (id SERIAL, user_id integer, url varchar(20))",
		keys: "RPUSH clicks 7|/a 8|/b", wantQuestion: true,
		query: "SELECT user_id, url FROM clicks ORDER BY id", wantRows: "7 /a, 8 /b"},
	{name: "a queue of updates",
		tables: "CREATE TABLE tasks (id SERIAL, name varchar(9) NOT NULL, state varchar(9), progress integer); " +
			"INSERT INTO tasks (name, state) VALUES ('a', 'new')",
		keys: `RPUSH task_updates {"task_id":1,"state":"busy"} {"task_id":1,"progress":5}`, wantQuestion: true,
		query: "SELECT name, state, progress FROM tasks", wantRows: "a busy 5"},
	{name: "a queue of orders",
		tables: "CREATE TABLE order_items (id SERIAL, order_id integer NOT NULL, sku varchar(9) NOT NULL, " +
			"price decimal(8,2) NOT NULL)",
		keys: `RPUSH orders {"id":5,"items":[{"sku":"a","price":1.25},{"sku":"b","price":2.75}]}`, wantQuestion: true,
		query: "SELECT order_id, sku, price FROM order_items ORDER BY id", wantRows: "5 a 1.25, 5 b 2.75"},
	{name: "a stream",
		tables: "CREATE TABLE readings (id SERIAL, sensor varchar(9) NOT NULL, celsius integer, " +
			"created_at timestamp NOT NULL); " +
			"INSERT INTO readings (sensor, celsius, created_at) VALUES ('a', 1, '2026-01-01 00:00:00')",
		keys: `XADD readings 1-1 sensor a data {"celsius":1}; XADD readings 1-2 sensor b data {"celsius":2}; ` +
			`XGROUP CREATE readings writers 1-1`,
		wantQuestion: true, query: "SELECT sensor, celsius FROM readings ORDER BY id", wantRows: "a 1, b 2"},
	{name: "a stream that a mailer reads", tables: orderEvents,
		keys: "XADD order_events 1-1 kind paid; XGROUP CREATE order_events mailer 1-1; " +
			"XGROUP CREATE order_events lockkeeper 0",
		wantQuestion: true, query: "SELECT kind FROM order_events", wantRows: "paid"},
	{name: "a stream whose group has written no row", tables: orderEvents,
		keys: "XADD order_events 1-1 kind paid; XGROUP CREATE order_events g1 1-1", wantQuestion: true,
		query: "SELECT kind FROM order_events", wantRows: "paid"},
	{name: "a queue with ids of its own",
		tables: "CREATE TABLE messages (id SERIAL, room_id integer NOT NULL, body varchar(9) NOT NULL); " +
			"INSERT INTO messages (room_id, body) VALUES (9, 'old')",
		keys: `RPUSH room:3:messages {"id":1,"body":"new"}`, wantQuestion: true,
		query: "SELECT body FROM messages ORDER BY id", wantRows: "old, new"},
	{name: "a version that equals the id",
		tables: "CREATE TABLE page (id bigint PRIMARY KEY, hits bigint, " +
			"lockkeeper_version bigint NOT NULL DEFAULT 0); INSERT INTO page VALUES (1, 5, 1)",
		keys: "HSET page:1 hits 9", args: "--keys page:* --table page", wantQuestion: true,
		query: "SELECT id, hits FROM page", wantRows: "1 9"},
	{name: "a field with a shorter name",
		tables: "CREATE TABLE logins (id SERIAL, user_id integer, ip_address varchar(20), revoked_at timestamp NULL)",
		keys:   `RPUSH logins {"userId":1,"ip":"::1","time":1767225600}`, wantQuestion: true,
		query: "SELECT ip_address FROM logins WHERE revoked_at IS NULL", wantRows: "::1"},
	{name: "a row for each month",
		tables: "CREATE TABLE monthly_usage (user_id integer, month date, calls integer, " +
			"PRIMARY KEY (user_id, month)); INSERT INTO monthly_usage VALUES (7, '2026-11-01', 100)",
		keys: "SET usage:7:2026-12 5", args: "--as increments", wantQuestion: true,
		query: "SELECT calls FROM monthly_usage WHERE month = '2026-12-01'", wantRows: "5"},
	{name: "the id of a deleted row",
		tables: "CREATE TABLE posts (id SERIAL, title varchar(9), views integer); " +
			"INSERT INTO posts (title, views) VALUES ('a', 1)",
		keys: "MSET views:1 5 views:9 4", args: "--as totals", query: "SELECT id, views FROM posts", wantRows: "1 5"},
	{name: "likers", tables: likes, keys: "SADD post:1:likers 11 12 13", args: "--as copy",
		wantText: "missing: delete", query: "SELECT user_id FROM likes ORDER BY 1", wantRows: "11, 12, 13"},
	{name: "likers that expire", tables: likes, keys: "SADD post:1:likers 12 13; EXPIRE post:1:likers 86400",
		args: "--as copy", query: "SELECT user_id FROM likes ORDER BY 1", wantRows: "11, 12, 13"},
	{name: "fields that aren't counters",
		tables: "CREATE TABLE stats (post_id integer PRIMARY KEY, views integer, last_viewer integer, " +
			"avg_rating integer, max_online integer, rating_sum integer); " +
			"INSERT INTO stats VALUES (1, 100, 7, 5, 10, 20)",
		keys: "HSET stats:1 views 5 last_viewer 9 avg_rating 4 max_online 8 rating_sum 3", args: "--as increments",
		wantQuestion: true, query: "SELECT * FROM stats", wantRows: "1 105 9 4 10 23"},
	{name: "keys that aren't counters", tables: products, keys: "MSET product:1:sold 5 product:1:price 8",
		args: "--keys product:*:* --table products --as increments", wantQuestion: true,
		query: "SELECT sold, price FROM products", wantRows: "105 8"},
	{name: "kept keys that aren't counters", tables: products, keys: "MSET :1:product:1:sold 5 :1:product:1:price 8",
		args: "--keys :1:product:*:* --table products --as increments", wantText: `"price" are not mapped`,
		query: "SELECT sold, price FROM products", wantRows: "105 9", command: "GET :1:product:1:price", wantReply: "8"},
	{name: "a queue of amounts for each day",
		tables: "CREATE TABLE api_calls (account_id integer, day date, calls integer, " +
			"PRIMARY KEY (account_id, day)); INSERT INTO api_calls VALUES (1, '2026-01-02', 100)",
		keys: `RPUSH q {"account_id":1,"day":"2026-01-02","calls":2}`, args: "--keys q --table api_calls --as queue",
		wantQuestion: true, query: "SELECT calls FROM api_calls", wantRows: "102"},
	{name: "a queue of amounts that share a row", tables: orderLines,
		keys: `RPUSH q {"order_id":1,"sku":"a","qty":2} {"order_id":1,"sku":"a","qty":3}`,
		args: "--keys q --table order_lines --as queue", wantQuestion: true,
		query: "SELECT qty FROM order_lines", wantRows: "5"},
	{name: "columns with units",
		tables: "CREATE TABLE rentals (id SERIAL, position_seconds integer, unit_price integer)",
		keys:   `SET rental:1 {"position":120,"price":3}`, args: "--keys rental:* --table rentals --as copy",
		wantQuestion: true, query: "SELECT position_seconds, unit_price FROM rentals", wantRows: "120 3"},
	{name: "a queue for the key of another table",
		tables: "CREATE TABLE seen (user_id integer PRIMARY KEY, page varchar(9))",
		keys:   `RPUSH seen {"user_id":7,"page":"/a"}`, wantQuestion: true, query: "SELECT * FROM seen", wantRows: "7 /a"},
	{name: "the whole id in a field", tables: telemetry,
		keys:  `RPUSH device-01 {"device_id":"device-01","celsius":3}`,
		args:  "--keys device-* --table telemetry --as queue",
		query: "SELECT device_id FROM telemetry", wantRows: "device-01"},
	{name: "the whole id in the name", tables: telemetry, keys: `RPUSH telemetry:device-01 {"celsius":3}`,
		wantQuestion: true, query: "SELECT device_id FROM telemetry", wantRows: "device-01"},
	{name: "nulls in a queue of updates",
		tables: "CREATE TABLE history (user_id integer PRIMARY KEY, agent varchar(9), ended varchar(9), " +
			"note varchar(9)); INSERT INTO history VALUES (1, 'a', 'May', 'x'), (2, 'a', NULL, 'y')",
		keys: `RPUSH history {"user_id":1,"agent":"b","ended":null,"note":null} ` +
			`{"user_id":2,"agent":"b","ended":"June","note":null}`,
		wantQuestion: true, wantText: "note: {type: text, merge: first}",
		query: "SELECT * FROM history ORDER BY 1", wantRows: "1 b May x, 2 b June y"},
	{name: "pairs with a state and a time",
		tables: "CREATE TABLE user_likes (id SERIAL, created_at timestamp NULL, updated_at timestamp NULL, " +
			"deleted_at timestamp NULL, user_id integer, answer_id integer, status integer); " +
			"INSERT INTO user_likes (user_id, answer_id, status) VALUES (3, 9, 1)",
		keys: "HSET user_like_record 3:9 0:1767225600 4:8 1:1767225600", args: "--as queue", wantQuestion: true,
		query: "SELECT user_id, answer_id, " +
			"status FROM user_likes WHERE deleted_at IS NULL AND updated_at = '2026-01-01 00:00:00' ORDER BY 1",
		wantRows: "3 9 0, 4 8 1"},
	{name: "a new table of counters", keys: "HSET plays:20260102 7 3", args: "--as increments",
		query: "SELECT id, value FROM plays WHERE day = '2026-01-02'", wantRows: "7 3",
		command: "EXISTS plays:20260102", wantReply: "0"},
	{name: "a new table for a queue", keys: `RPUSH events {"path":"/"} {"path":"/"}`, args: "--as queue",
		query: "SELECT path FROM events", wantRows: "/, /"},
}
