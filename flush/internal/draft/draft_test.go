package draft

import (
	"errors"
	"regexp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/sample"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
)

// sampleOf reads keys such as "hash user:7 name Ann; string views:7 3".
func sampleOf(text string) *sample.Sample {
	s := &sample.Sample{}
	for key := range strings.SplitSeq(text, "; ") {
		words := strings.Split(key, " ")
		if len(words) < 3 {
			continue
		}
		k := sample.Key{Type: words[0], Name: words[1]}
		for _, text := range words[2:] {
			switch k.Type {
			case "string", "list":
				k.Pairs = append(k.Pairs, "", text)
			case "set":
				k.Pairs = append(k.Pairs, text, "")
			default:
				k.Pairs = append(k.Pairs, text)
			}
		}
		s.Keys = append(s.Keys, k)
	}
	return s
}

// articles is the only table that gets a row.
const articles = "id integer PRIMARY KEY, slug text UNIQUE, title text NOT NULL, views integer"

// databaseOf returns a database whose articles table has the given columns, or nil if there are none.
func databaseOf(t *testing.T, columns string) *Database {
	if columns == "" {
		return nil
	}
	database := storetest.NewDatabase(t, storetest.Installed()[0])
	tables, err := dialect.New(database.Kind)
	require.NoError(t, err)
	pool := database.Open(t)
	storetest.Exec(t, pool, "CREATE TABLE articles ("+columns+")")
	if strings.HasPrefix(columns, articles) {
		storetest.Exec(t, pool, "INSERT INTO articles (id, slug, title) VALUES (7, 'hello', 'x')")
	}
	return &Database{Tables: tables, Pool: pool}
}

var comments = regexp.MustCompile(`(?m)(^|\s)# .*$`)

func TestProposeDraftsConfigOrExplainsWhyNot(t *testing.T) {
	const likes = "user_id integer, post_id integer, likes boolean, PRIMARY KEY (user_id, post_id)"
	for _, c := range []struct {
		name, keys, each, column, sample, table string
		isDerived                               bool   // the request names no table
		asks                                    bool   // there are questions, and the test accepts the first suggestion for each
		want                                    string // a regular expression for the config, without comments or line breaks
		note, refusal                           string // substrings of the config and of the error
	}{
		{
			name: "counter", keys: "article:*:views", sample: "string article:7:views 3", table: articles,
			note: `left unchanged: "slug", "title"`,
			want: `keys: "article:{id}:views" source: string follow: true table: articles write: update key: id: int64 columns: views: {type: int64, merge: max}$`,
		},
		{
			name: "by slug", asks: true, keys: "app:views:*", sample: "string app:views:hello 3", table: articles,
			want: `"app:views:{slug}" .* key: slug: text columns: views: {type: int64, merge: max}$`,
		},
		{
			name: "view_count", keys: "views:*", sample: "string views:7 3",
			table: "article_id integer PRIMARY KEY, view_count integer",
			want:  `key: article_id: int64 columns: view_count: int64$`,
		},
		{
			name: "exact name wins", keys: "views:*", sample: "string views:7 3",
			table: articles + ", hits integer, view_count integer",
			want:  `columns: views: {type: int64, merge: max}$`,
		},
		{
			name: "no synonym", asks: true, keys: "views:*", sample: "string views:7 3",
			table: "id integer PRIMARY KEY, hits integer, total_views integer", want: `columns: total_views: int64$`,
		},
		{
			name: "count", keys: "article:*:count", sample: "string article:7:count 3",
			table: articles + ", count integer", refusal: `the total in "count" decrease?`,
		},
		{
			name: "id and day", keys: "views:*:*", sample: "string views:20260102:7 3",
			table: "article_id integer, day date, views integer, PRIMARY KEY (article_id, day)",
			want:  `"views:{day}:{article_id}" .* day: "date\(yyyymmdd\)"`,
		},
		{
			name: "named unique key", keys: "user:*:views", sample: "string user:7:views 3",
			table: "id integer PRIMARY KEY, user_id integer UNIQUE, views integer", want: `key: user_id: int64 col`,
		},
		{
			name: "hash tag", keys: "article:{*}:views", sample: "string article:{7}:views 3", table: articles,
			want: `"article:{{{id}}}:views"`,
		},
		{
			name: "no index", asks: true, keys: "v:{title}:views", sample: "string v:x:views 3", table: articles,
			want: `key: title: text`,
		},
		{
			name: "chosen column", asks: true, keys: "hits:*", column: "views", sample: "string hits:7 3",
			table: articles, want: `columns: views: {type: int64, merge: max}$`,
		},
		{
			name: "some keys don't match", keys: "views:*",
			sample: "string views:1 3; string views:2 3; string views:all 6; set views:x 1",
			table:  "id integer PRIMARY KEY, views integer", want: `id: int64`,
		},
		{
			name: "fields", keys: "article:*",
			sample: "hash article:7 id 7 viewCount 3 seenAt 1767225600000 price x total 1 other 1",
			table:  "id integer PRIMARY KEY, view_count integer, seen_at timestamp, price real, total integer AS (1)",
			note:   `stay in Redis: "id", "other", "price", "total"`,
			want:   `absent: keep key: id: int64 columns: view_count: {type: int64, field: viewCount} seen_at: {type: "timestamp\(ms\)", field: seenAt}$`,
		},
		{
			name: "two spellings", asks: true, keys: "a:*",
			sample:  "hash a:7 viewCount 3 view-count 4 Title x title y",
			table:   "id integer PRIMARY KEY, view_count integer, title text",
			refusal: `belongs in column "view_count"`,
		},
		{
			name: "paths", keys: "a:*", sample: `string a:7 {"address":{"city":"Rome"},"a.b":1}`,
			table: "id integer PRIMARY KEY, address_city text", note: `Skipped fields: "a.b"`,
			want: `source: json .* address_city: {type: text, field: "address.city"}$`,
		},
		{
			name: "ids as fields", asks: true, keys: "views", sample: "hash views post_7 1 post_8 2 total 3",
			table: articles, want: `each: name: "post_{id}" .* views: {type: int64, field: value, merge: max}$`,
		},
		{
			name: "named pairs", keys: "likes", each: "{user_id}::{post_id}", sample: "hash likes 7::42 1",
			table: likes, want: `key: user_id: int64 post_id: int64 columns: likes: {type: bool`,
		},
		{
			name: "leaderboard", keys: "board", sample: "zset board ann 5",
			table: "player text PRIMARY KEY, score integer", want: `each: name: "{player}" .* score: int64$`,
		},

		{
			name: "new hash", keys: "user:*", isDerived: true,
			sample: "hash user:7 zip 01234 n 1 f 1 on true createdAt 1767225600 raw \xff; hash user:8 n  f 1.5",
			want:   `table: user create: true key: id: int64 columns: created_at: {type: "timestamp\(s\)", field: createdAt} f: float64 "n": {type: int64, empty: "null"} "on": bool raw: bytes zip: text$`,
		},
		{
			name: "new JSON", keys: "u:*", sample: `string u:007 {"zip":"12345","tags":[1],"id":1}`,
			want: `key: u_id: text columns: id: int64 tags: json zip: text$`,
		},
		{
			name: "new set", keys: "user:*:tags", sample: "set user:7:tags a b",
			want: `source: set follow: .* key: user_id: int64 columns: member: text$`,
		},
		{name: "addresses stay whole", keys: "hits", sample: "hash hits 10.0.0.1 1", want: `each: name: "{name}"`},
		{
			name: "truncated value", keys: "page:*",
			sample: "string page:7 " + strings.Repeat("€", sample.MaxBytes)[:sample.MaxBytes], want: `value: text$`,
		},
		{
			name: "text stays text", keys: "a:*", sample: "hash a:7 x\ntake:true 1 \xff\n 2",
			want: `x_take_true: {type: int64, field: "x\\ntake:true"}$`, note: `Skipped fields: "\xff\n"`,
		},

		{name: "no key", keys: "a:*", refusal: "no Redis keys match"},
		{name: "wrong database", keys: "a:*", refusal: "the database number"},
		{name: "one string", keys: "a", sample: "string a 1", refusal: "has no ID"},
		{name: "module", keys: "a:*", sample: "ReJSON-RL a:1 x y", refusal: `unsupported type "ReJSON-RL"`},
		{
			name: "table not named", keys: "articles:*", isDerived: true, sample: "hash articles:7 views 1",
			table: articles, refusal: "confirm it with --table",
		},
		{
			name: "unknown column", keys: "article:*:likes", sample: "string article:7:likes 3", table: articles,
			refusal: "--column FILL_IN",
		},
		{
			name: "longer name", keys: "article:*:views:today", sample: "string article:7:views:today 3",
			table: articles, refusal: "--column views",
		},
		{
			name: "wrong type", keys: "views:*", sample: "string views:7 many", table: articles,
			refusal: `can't store values such as "many"`,
		},
		{
			name: "a part too many", keys: "views:*:*", sample: "string views:7:2026-01-02 3", table: articles,
			refusal: "identify the row",
		},
		{
			name: "id of another table", keys: "user:*:views", sample: "string user:7:views 3",
			table: articles + ", user_id integer", refusal: "identify the row",
		},
		{
			name: "other owner", keys: "user:*:views", sample: "string user:7:views 3",
			table: "tenant_id integer PRIMARY KEY, views integer", refusal: "identify the row",
		},
		{
			name: "two unique keys", keys: "views:*", sample: "string views:x 3",
			table: articles + ", url text UNIQUE", refusal: "--keys 'views:{url}'",
		},
		{
			name: "pairs", keys: "likes", sample: "hash likes 7::42 1", table: likes,
			refusal: "--each '{post_id}::{user_id}'",
		},
		{
			name: "an offer for some of the keys", keys: "a:*:*", sample: "string a:7:views 1; string a:7:x 2",
			table: articles, refusal: "--keys 'a:{id}:views'",
		},
		{name: "no field", keys: "a:{id}", sample: "hash a:7 x y", table: articles, refusal: "no field of"},
		{name: "list", keys: "a:*", sample: "list a:7 x", table: articles, refusal: "--as is required"},
	} {
		t.Run(c.name, func(t *testing.T) {
			table := "articles"
			if c.isDerived {
				table = ""
			}
			db := databaseOf(t, c.table)
			propose := func(o Options) (string, error) {
				r, err := NewRequest(o)
				require.NoError(t, err)
				return Propose(t.Context(), r, sampleOf(c.sample), db)
			}

			text, err := propose(Options{Keys: c.keys, Each: c.each, Table: table, Column: c.column})
			if c.asks {
				assert.Error(t, err, "want a question")
			}
			for question := (*refusal)(nil); c.asks && errors.As(err, &question) && len(question.offers) > 0; {
				text, err = propose(question.offers[0].Options)
			}

			if c.refusal != "" {
				require.ErrorIs(t, err, lockkeeper.ErrInvalid, text)
				require.Contains(t, err.Error(), c.refusal, text)
				return
			}
			require.NoError(t, err)
			settings := strings.Join(strings.Fields(comments.ReplaceAllString(text, "")), " ")
			if !regexp.MustCompile(c.want).MatchString(settings) {
				t.Errorf("got %s\nwant a match for %s", settings, c.want)
			}
			assert.Contains(t, text, c.note)
			assert.NotContains(t, settings, " take:")
		})
	}
}
