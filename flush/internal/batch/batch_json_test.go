package batch_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestJSONInsideField(t *testing.T) {
	t.Parallel()
	flushtest.ForEachRedis(t, func(t *testing.T, w *flushtest.Env) {
		w.Do("HSET", "product:1", "data", `{"sku": "a", "sizes": [4, 5]}`, "name", "hat")
		w.Do("HSET", "product:2", "data", `{"sku": "inner"}`, "data.sku", "very name")
		w.Do("HSET", "product:3", "data", `{"sku": "cut`)
		w.Do("HSET", "product:4", "data", "a field of its own", "name", "cap")
		w.Do("HSET", "product:5", "data", "no JSON")
		w.Do("HSET", "product:6", "data", `{"SKU": "b"}`)
		w.Do("HSET", "product:7", "data", `a:1:{s:3:"sku";s:1:"a";}`)
		s := w.NewSession()
		w.RunPassWith(s)
		w.AssertRows(flushtest.SelectProducts, "1 a 4 hat;2 very name - -;4 - - cap;5 - - -")
		w.AssertParked("product:3", "JSON")
		w.AssertParked("product:7", "PHP's serialize")
		w.AssertParked("product:6", "SKU")

		w.Do("HSET", "product:1", "data", `{"sku": "c"}`)
		w.RunPassWith(s)
		w.AssertRows(flushtest.SelectProducts, "1 c - hat;2 very name - -;4 - - cap;5 - - -")
		w.AssertNoDifference()
		w.AssertContains(w.Load(flush.LoadOptions{}).Tables[0].Refusal, "no column stores the whole field data")
	}, flushtest.Products())
}

// An optional field with a point in its name stays NULL beside a text that only begins like JSON.
func TestTextWithABracketIsNoJSON(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Columns = []flush.Column{m.Columns[0], {Name: "name", Field: "data", Type: flush.Text}}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Do("HSET", "product:1", "data", "[Draft] hat")
	w.Do("HSET", "product:2", "data", "{name} cap")
	w.RunPass()
	w.AssertRows("SELECT sku, name FROM product ORDER BY id", "- [Draft] hat;- {name} cap")
}

// A name with a point keeps the digest and the load that it had before fields could have paths.
func TestFieldWithPointInItsName(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Columns = m.Columns[:1]
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	w.Do("HSET", "product:1", "data.sku", "a", "data", "{}")
	w.RunPass()
	w.AssertReply("adfba10e74dfa3600bde", "HGET", "lockkeeper:flush:{players}:digests:product", "product:1")
	w.Do("FLUSHALL")
	w.Load(flush.LoadOptions{})
	w.AssertReply("a", "HGET", "product:1", "data.sku")

	w.Do("FLUSHALL")
	w.Exec("DELETE FROM lockkeeper_fence") // no worker of this version has written the rows
	w.Load(flush.LoadOptions{})
	w.AssertReply("a", "HGET", "product:1", "data.sku")
}

func TestWholeHashAsJSON(t *testing.T) {
	t.Parallel()
	m := flushtest.Forms()
	m.Limit = 1500
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.Do("HSET", "form:1", "size", "4", "colour", `"blue" <b>`)
		w.Do("HSET", "form:2", "photo", "\xff")
		w.Do("SET", "form:3", "text")
		for _, size := range []int{1200, 1501} {
			args := []any{"HSET", fmt.Sprint("form:", size)}
			for i := range size {
				args = append(args, i, i)
			}
			w.Do(args...)
		}
		s := w.NewSession()
		w.RunPassWith(s)
		w.AssertRows("SELECT answers, size FROM form WHERE id < 9", `{"colour":"\"blue\" <b>","size":"4"} 4`)
		w.AssertParked("form:2", "photo")
		w.AssertParked("form:3", "not a hash")
		w.AssertParked("form:1501", "limit")

		w.Do("HSET", "form:1", "added", "")
		w.Do("HDEL", "form:1", "colour")
		w.RunPassWith(s)
		w.AssertRows("SELECT answers FROM form WHERE id < 9", `{"added":"","size":"4"}`)
		w.AssertNoDifference()

		w.Do("FLUSHALL")
		w.Load(flush.LoadOptions{})
		w.AssertReply("[ 4]", "HMGET", "form:1", "added", "size")
		w.AssertReply("1200", "HLEN", "form:1200")
	}, m)
}

func TestJSONOfStreamEntries(t *testing.T) {
	t.Parallel()
	for _, take := range []bool{false, true} {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
			Keys: "events", Source: flush.Streams, Take: take, Table: "event", Create: true, Columns: flushtest.Columns("id text", "sku text data.sku", "fields json ."),
		})
		w.Do("XADD", "events", "1-1", "kind", "sale", "data", `{"sku":"a"}`)
		w.RunPass()
		w.AssertRows("SELECT id, sku, fields FROM event", `1-1 a {"data":"{\"sku\":\"a\"}","kind":"sale"}`)
	}
}

func orderLines() flush.Mapping {
	return flush.Mapping{
		Keys: "order:{id}", Source: flush.Documents, Each: &flush.Each{Path: "items"}, Follow: true, Table: "line", Create: true,
		Key: flushtest.Columns("id int64", "sku text"), Columns: flushtest.Columns("n int64", "place int64 position", "buyer text $.buyer.name"),
	}
}

const allOrderLines = "SELECT id, sku, n, place, buyer FROM line ORDER BY id, sku"

func TestRowForEachElement(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.Do("SET", "order:1", `{"buyer": {"name": "Ann"}, "items": [{"sku": "a", "n": 1}, {"sku": "b"}, {"sku": "a", "n": 3}]}`)
		w.Do("SET", "order:2", `{"items": []}`)
		w.Do("SET", "order:3", `{"items": null}`)
		w.Do("SET", "order:4", `{"itmes": []}`)
		w.Do("SET", "order:5", `{"items": [{"sku": "a"}, {"sku": "b", "n": "many"}]}`)
		w.Do("SET", "order:6", `{"n": 1, "items": [{"sku": "a"}]}`)
		w.Do("SET", "order:7", `{"items": 7}`)
		p := w.FirstPlan()
		assert.Equal(t, p.Insert, 2)
		assert.Equal(t, p.Update, 1)
		assert.Equal(t, p.Park, 4)
		w.RunPass()
		w.AssertRows(allOrderLines, "1 a 3 2 Ann;1 b - 1 Ann")
		w.AssertParked("order:4", "it has no items")
		w.AssertParked("order:5", `element \"1\" of items`)
		w.AssertParked("order:6", "field: $.n")
		w.AssertParked("order:7", "not an array or map")
		w.AssertNoDifference()
		w.Exec("UPDATE line SET n = 9 WHERE sku = 'b'")
		v := w.Verify(flush.VerifyOptions{})["line"]
		assert.Equal(t, v.Differ, 1, v)
		w.AssertContains(w.Load(flush.LoadOptions{}).Tables[0].Refusal, "only the elements of items")
	}, orderLines())
}

func TestElementsOfEachSource(t *testing.T) {
	t.Parallel()
	rdb := flushtest.StartRedis(t)
	for name, c := range map[string]struct {
		source  flush.Source
		each    flush.Each
		columns []string
		write   []any
	}{
		"a map in a field":      {flush.Hashes, flush.Each{Path: "data.items"}, []string{"sku text name", "n int64 value"}, []any{"HSET", "k", "data", `{"items": {"a": 1, "b": 2}}`}},
		"names with a pattern":  {flush.Strings, flush.Each{Path: ".", Name: "sku_{sku}"}, []string{"sku text", "n int64"}, []any{"SET", "k", `{"sku_a": {"n": 1}, "sku_b": {"n": 2}}`}},
		"each field of a hash":  {flush.Hashes, flush.Each{Path: ".", Name: "{sku}", Value: flush.EachJSON}, []string{"sku text", "n int64 value"}, []any{"HSET", "k", "a", "[1]", "b", "[2]"}},
		"each element of lists": {flush.Lists, flush.Each{Path: "items"}, []string{"sku text $name", "n int64"}, []any{"RPUSH", "k", `{"items": {"a": {"n": 1}}}`, `{"items": "{\"b\": {\"n\": 2}}"}`}},
		"a stream":              {flush.Streams, flush.Each{Path: "items"}, []string{"sku text .id", "n int64"}, []any{"XADD", "k", "*", "items", `[{"id": "a", "n": 1}, {"id": "b", "n": 2}]`}},
	} {
		for _, take := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", take ", take), func(t *testing.T) {
				columns := flushtest.Columns(c.columns...)
				w := flushtest.NewEnv(t, rdb, flush.Mapping{Keys: "k", Source: c.source, Each: &c.each, Take: take, Table: "line", Create: true, Key: columns[:1], Columns: columns[1:]})
				w.Do("FLUSHALL")
				w.Do(c.write...)
				w.RunPass()
				w.AssertRows("SELECT sku, n FROM line ORDER BY sku", "a 1;b 2")
				if c.source != flush.Streams {
					w.AssertReply(map[bool]string{false: "1", true: "0"}[take], "EXISTS", "k")
				}
			})
		}
	}
}
