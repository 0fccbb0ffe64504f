package take_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestTakeReadsJSONInsideHashField(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "stats:{id}", Take: true, Table: "post", Write: flush.Update,
		Key:     flushtest.Columns("id int64"),
		Columns: flushtest.Columns("views int64 hits.web"),
	}
	m.Columns[0].Merge = flush.Add
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m).CreatePosts()
	env.Do("HSET", "stats:1", "hits", `{"web": 3}`)
	env.Do("HSET", "stats:2", "hits", "77", "hits.web", "4")

	env.RunPass()

	env.AssertRows(flushtest.SelectViews, "103;204;300")
	env.AssertReply("0", "EXISTS", "stats:1")
	env.AssertReply("[hits]", "HKEYS", "stats:2")
}

func TestWholeHashIsTaken(t *testing.T) {
	t.Parallel()
	m := flushtest.Forms()
	m.Take = true
	m.Follow = false
	m.Quoted = true
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "form:1", `"size"`, "4", "tags", `["a"]`, "plain", "text")

	p := env.FirstPlan()
	assert.Equal(t, p.Take, 1)
	assert.Equal(t, p.Insert, 1)

	env.RunPass()
	env.AssertRows("SELECT answers, size FROM form", `{"size":4,"plain":"text","tags":["a"]} 4`)
	env.AssertReply("0", "EXISTS", "form:1")
}

// If one element has no row, the whole entry is parked, so that a retry adds nothing twice.
func TestElementsAreTakenTogether(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "batches", Source: flush.Lists, Each: &flush.Each{Path: "."}, Take: true, Table: "post",
		Write:   flush.Update,
		Key:     flushtest.Columns("id int64 name"),
		Columns: []flush.Column{{Name: "views", Field: "value", Type: flush.Int64, Merge: flush.Add}},
	}
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.CreatePosts()
		env.Do("RPUSH", "batches", `{"1": 1, "2": 1}`, `{"1": 10, "4": 10}`, `{}`, `{"3": 5}`)
		assertPlanTakes(env, 4)

		env.RunPass()
		env.AssertRows(flushtest.SelectViews, "101;201;305")
		env.AssertContains(env.ParkedEntries()[`={"1": 10, "4": 10}`].Reason, "no row with id = 4")

		env.Exec("INSERT INTO post VALUES (4, 'd', 400, 0)")
		env.RetryEntries()
		env.RunPass()
		env.AssertRows(flushtest.SelectViews, "111;201;305;410")
	}, m)
}

func TestCustomSQLRunsForEachElement(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "batches", Source: flush.Lists, Each: &flush.Each{Path: "ids", Oldest: flush.Left}, Take: true, Name: "views",
		Values: flushtest.Columns("id int64 value", "n int64 $.n"),
		SQL:    []string{"UPDATE post SET views = views + :n WHERE id = :id"},
	}).CreatePosts()
	env.Do("RPUSH", "batches", `{"n": 2, "ids": [1, 3, 1]}`, `{"n": 1, "ids": []}`)

	env.RunPass()

	env.AssertRows(flushtest.SelectViews, "104;200;302")
}

// A field leaves its hash only if a column gets its value from it.
func TestTakeLeavesJSONThatNoColumnUses(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "stats:{id}", Take: true, Table: "stats", Create: true,
		Key:     flushtest.Columns("id int64"),
		Columns: flushtest.Overwritten("n int64 meta.views", "m int64 meta.é😀.1"),
	}
	left := []string{
		`{"title": "views"}`,
		`{"old": {"views": 1}, "a\"": "\"views\": 1"}`,
		`["views", {"views": 1}]`,
		`{"é😀": [[1, 2]]}`,
		`[draft`,
		`{"cut`,
		`a:1:{s:7:"reviews";i:1;}`,
	}
	taken := []string{
		` {"a": [{}, "]"], "views" : 1}`,
		`"{\"views\": 1}"`,
		`["com.shop.Meta", {"views": 1}]`,
		`{"\u00e9\ud83d\ude00": [[0, 0], 1]}`,
	}
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		for i, text := range slices.Concat(left, taken) {
			env.Do("HSET", fmt.Sprint("stats:", i), "meta", text)
		}
		env.Do("HSET", "stats:99", "meta", `{"views": 5}`, "meta.views", 1)

		p := env.FirstPlan()
		assert.Equal(t, p.Take, len(taken)+1)
		assert.Equal(t, p.Park, 0)

		env.RunPass()
		env.AssertRows("SELECT count(*), sum(coalesce(n, m)) FROM stats", "5 5")
		for i, text := range left {
			env.AssertReply(text, "HGET", fmt.Sprint("stats:", i), "meta")
		}
		env.AssertReply("[meta]", "HKEYS", "stats:99")
		env.AssertDirtyAndParked(0, 0)
	}, m)
}

func TestTakeReportsSerializedFieldBehindPath(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Take, m.Follow = true, false
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "product:1", "data", `a:1:{s:3:"sku";s:3:"hat";}`, "name", "hat")

	p := env.FirstPlan()
	assert.Equal(t, p.Park, 1, p)
	env.RunPass()
	env.AssertRows(flushtest.SelectProducts, "")
	env.AssertParked("product:1", "PHP's serialize")

	env.Do("HSET", "product:1", "data", `{"sku": "a"}`)
	env.RunPass()
	env.AssertRows(flushtest.SelectProducts, "1 a - hat")
}

func TestElementsCanReadIDOfTheirStreamEntry(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "orders", Source: flush.Streams, Take: true, Each: &flush.Each{Path: "items"}, Table: "line", Create: true,
		Key: flushtest.Columns("sku text .id"), Columns: flushtest.Columns("entry text $.id"),
	})
	env.Do("XADD", "orders", "1-1", "items", `[{"id": "a"}]`)

	env.RunPass()

	env.AssertRows("SELECT sku, entry FROM line", "a 1-1")
}

// JSON allows \u0000 and lone surrogates (RFC 8259, sections 7 and 8.2), but a text in PostgreSQL can't hold them.
func TestInvalidTextInJSONAffectsOnlyItsColumn(t *testing.T) {
	t.Parallel()
	for name, shape := range map[string]struct {
		source  flush.Source
		each    *flush.Each
		prefix  string
		command func(object string) []any
	}{
		"entry": {
			source:  flush.Lists,
			each:    &flush.Each{Value: flush.EachJSON},
			command: func(object string) []any { return []any{"RPUSH", "events", object} },
		},
		"element": {
			source:  flush.Lists,
			each:    &flush.Each{Path: "items"},
			command: func(object string) []any { return []any{"RPUSH", "events", `{"items":[` + object + `]}`} },
		},
		"field": {
			source:  flush.Streams,
			prefix:  "data.",
			command: func(object string) []any { return []any{"XADD", "events", "*", "data", object} },
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := flush.Mapping{
				Keys: "events", Source: shape.source, Each: shape.each, Take: true, Table: "event", Write: flush.Insert,
				Columns: []flush.Column{
					{Name: "title", Field: shape.prefix + "title", Type: flush.Text, Replace: true},
					{Name: "code", Field: shape.prefix + "code", Type: flush.Text},
					{Name: "extra", Field: shape.prefix + "extra", Type: flush.JSON},
				},
			}
			flushtest.ForDatabases(t, []string{"PostgreSQL"}, func(t *testing.T, env *flushtest.Env) {
				env.Exec("CREATE TABLE event (title text, code text, extra jsonb)")
				for _, invalid := range []string{`\ud83d`, `\ude00`, `\u0000`, "\xff"} {
					for _, format := range []string{
						`{"title":"a","other%[1]s":"%[1]s"}`,
						`{"title":"b\t%s"}`,
						`{"code":"\t%s"}`,
						`{"extra":["%s"]}`,
					} {
						env.Do(shape.command(fmt.Sprintf(format, invalid))...)
					}
				}

				env.RunPass()

				env.AssertRows("SELECT title, count(*) FROM event GROUP BY 1 ORDER BY 1", "a 4;b\t\uFFFD 4")
				env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "8")
			}, m)
		})
	}
}

// Replacing the surrogates would give two different names the same primary key.
func TestInvalidMemberNameIsNoPrimaryKey(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "batches", Source: flush.Lists, Each: &flush.Each{Path: ".", Oldest: flush.Left}, Take: true, Table: "tag", Create: true,
		Key: flushtest.Columns("tag text name"), Columns: flushtest.Overwritten("n int64 value"),
	})
	env.Do("RPUSH", "batches", `{"a\ud83d": 1}`, `{"a\ud83e": 2}`, `{"a": 3}`)

	env.RunPass()

	env.AssertRows("SELECT tag, n FROM tag", "a 3")
	env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "2")
}

func TestDoubleEncodedDocumentWithInvalidTextIsStoredAsAString(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
		Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Table: "event",
		Write:   flush.Insert,
		Columns: flushtest.Columns("n int64", "whole json .", "value json"),
	})
	env.Exec("CREATE TABLE event (n bigint, whole text, value text)")
	env.Do("RPUSH", "events", `"{\"n\":1}"`, `"{\"n\":2,\"s\":\"\\u0000\"}"`, `"{\"n\":3,\"s\":\"\\ud83d\"}"`)

	env.RunPass()

	env.AssertRows("SELECT n, json_type(whole) FROM event WHERE whole = value ORDER BY n", "1 object;2 text;3 text")
}
