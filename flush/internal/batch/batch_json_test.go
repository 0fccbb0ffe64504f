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
	flushtest.ForEachRedis(t, func(t *testing.T, env *flushtest.Env) {
		env.Do("HSET", "product:1", "data", `{"sku": "a", "sizes": [4, 5]}`, "name", "hat")
		env.Do("HSET", "product:2", "data", `{"sku": "inner"}`, "data.sku", "very name")
		env.Do("HSET", "product:3", "data", `{"sku": "cut`)
		env.Do("HSET", "product:4", "data", "a field of its own", "name", "cap")
		env.Do("HSET", "product:5", "data", "no JSON")
		env.Do("HSET", "product:6", "data", `{"SKU": "b"}`)
		env.Do("HSET", "product:7", "data", `a:1:{s:3:"sku";s:1:"a";}`)

		session := env.NewSession()
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectProducts, "1 a 4 hat;2 very name - -;4 - - cap;5 - - -")
		env.AssertParked("product:3", "JSON")
		env.AssertParked("product:7", "PHP's serialize")
		env.AssertParked("product:6", "SKU")

		env.Do("HSET", "product:1", "data", `{"sku": "c"}`)
		env.RunPassWith(session)
		env.AssertRows(flushtest.SelectProducts, "1 c - hat;2 very name - -;4 - - cap;5 - - -")
		env.AssertNoDifference()
		env.AssertContains(env.Load(flush.LoadOptions{}).Tables[0].Refusal, "no column stores the whole field data")
	}, flushtest.Products())
}

// An optional field with a dot in its name stays NULL if its parent field only starts like JSON.
func TestTextStartingWithBracketIsNotJSON(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Columns = []flush.Column{m.Columns[0], {Name: "name", Field: "data", Type: flush.Text}}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "product:1", "data", "[Draft] hat")
	env.Do("HSET", "product:2", "data", "{name} cap")

	env.RunPass()
	env.AssertRows("SELECT sku, name FROM product ORDER BY id", "- [Draft] hat;- {name} cap")
}

// A dotted field name has the same digest and loads the same way as in releases without field paths.
func TestDottedFieldNameStaysCompatible(t *testing.T) {
	t.Parallel()
	m := flushtest.Products()
	m.Columns = m.Columns[:1]
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
	env.Do("HSET", "product:1", "data.sku", "a", "data", "{}")

	env.RunPass()
	env.AssertReply("adfba10e74dfa3600bde", "HGET", "lockkeeper:flush:{players}:digests:product", "product:1")

	env.Do("FLUSHALL")
	env.Load(flush.LoadOptions{})
	env.AssertReply("a", "HGET", "product:1", "data.sku")

	env.Do("FLUSHALL")
	env.Exec("DELETE FROM lockkeeper_fence") // no worker of this version has written the rows
	env.Load(flush.LoadOptions{})
	env.AssertReply("a", "HGET", "product:1", "data.sku")
}

func TestWholeHashAsJSON(t *testing.T) {
	t.Parallel()
	m := flushtest.Forms()
	m.Limit = 1500
	flushtest.ForEachRedisAndDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Do("HSET", "form:1", "size", "4", "colour", `"blue" <b>`)
		env.Do("HSET", "form:2", "photo", "\xff")
		env.Do("SET", "form:3", "text")
		for _, size := range []int{1200, 1501} {
			args := []any{"HSET", fmt.Sprint("form:", size)}
			for i := range size {
				args = append(args, i, i)
			}
			env.Do(args...)
		}

		session := env.NewSession()
		env.RunPassWith(session)
		env.AssertRows("SELECT answers, size FROM form WHERE id < 9", `{"colour":"\"blue\" <b>","size":"4"} 4`)
		env.AssertParked("form:2", "photo")
		env.AssertParked("form:3", "not a hash")
		env.AssertParked("form:1501", "limit")

		env.Do("HSET", "form:1", "added", "")
		env.Do("HDEL", "form:1", "colour")
		env.RunPassWith(session)
		env.AssertRows("SELECT answers FROM form WHERE id < 9", `{"added":"","size":"4"}`)
		env.AssertNoDifference()

		env.Do("FLUSHALL")
		env.Load(flush.LoadOptions{})
		env.AssertReply("[ 4]", "HMGET", "form:1", "added", "size")
		env.AssertReply("1200", "HLEN", "form:1200")
	}, m)
}

func TestJSONOfStreamEntries(t *testing.T) {
	t.Parallel()
	for _, take := range []bool{false, true} {
		t.Run(fmt.Sprint("take=", take), func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), flush.Mapping{
				Keys: "events", Source: flush.Streams, Take: take, Table: "event", Create: true,
				Columns: flushtest.Columns("id text", "sku text data.sku", "fields json ."),
			})
			env.Do("XADD", "events", "1-1", "kind", "sale", "data", `{"sku":"a"}`)

			env.RunPass()
			env.AssertRows("SELECT id, sku, fields FROM event", `1-1 a {"data":"{\"sku\":\"a\"}","kind":"sale"}`)
		})
	}
}

func orderLines() flush.Mapping {
	return flush.Mapping{
		Keys: "order:{id}", Source: flush.Documents, Each: &flush.Each{Path: "items"}, Follow: true, Missing: flush.Keep, Table: "line", Create: true,
		Key:     flushtest.Columns("id int64", "sku text"),
		Columns: flushtest.Columns("n int64", "place int64 position", "buyer text $.buyer.name"),
	}
}

const allOrderLines = "SELECT id, sku, n, place, buyer FROM line ORDER BY id, sku"

func TestRowForEachElement(t *testing.T) {
	t.Parallel()
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Do("SET", "order:1", `{"buyer": {"name": "Ann"}, "items": [{"sku": "a", "n": 1}, {"sku": "b"}, {"sku": "a", "n": 3}]}`)
		env.Do("SET", "order:2", `{"items": []}`)
		env.Do("SET", "order:3", `{"items": null}`)
		env.Do("SET", "order:4", `{"itmes": []}`)
		env.Do("SET", "order:5", `{"items": [{"sku": "a"}, {"sku": "b", "n": "many"}]}`)
		env.Do("SET", "order:6", `{"n": 1, "items": [{"sku": "a"}]}`)
		env.Do("SET", "order:7", `{"items": 7}`)

		plan := env.FirstPlan()
		assert.Equal(t, plan.Insert, 2)
		assert.Equal(t, plan.Update, 1)
		assert.Equal(t, plan.Park, 4)

		env.RunPass()
		env.AssertRows(allOrderLines, "1 a 3 2 Ann;1 b - 1 Ann")
		env.AssertParked("order:4", "it has no items")
		env.AssertParked("order:5", `element \"1\" of items`)
		env.AssertParked("order:6", "field: $.n")
		env.AssertParked("order:7", "not an array or map")
		env.AssertNoDifference()

		env.Exec("UPDATE line SET n = 9 WHERE sku = 'b'")
		report := env.Verify(flush.VerifyOptions{})["line"]
		assert.Equal(t, report.Differ, 1, report)
		env.AssertContains(env.Load(flush.LoadOptions{}).Tables[0].Refusal, "only the elements of items")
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
		"a map in a field": {
			source: flush.Hashes, each: flush.Each{Path: "data.items"},
			columns: []string{"sku text name", "n int64 value"},
			write:   []any{"HSET", "k", "data", `{"items": {"a": 1, "b": 2}}`},
		},
		"names with a pattern": {
			source: flush.Strings, each: flush.Each{Path: ".", Name: "sku_{sku}"},
			columns: []string{"sku text", "n int64"},
			write:   []any{"SET", "k", `{"sku_a": {"n": 1}, "sku_b": {"n": 2}}`},
		},
		"each field of a hash": {
			source: flush.Hashes, each: flush.Each{Path: ".", Name: "{sku}", Value: flush.EachJSON},
			columns: []string{"sku text", "n int64 value"}, write: []any{"HSET", "k", "a", "[1]", "b", "[2]"},
		},
		"each element of lists": {
			source: flush.Lists, each: flush.Each{Path: "items", Oldest: flush.Left}, columns: []string{"sku text $name", "n int64"},
			write: []any{"RPUSH", "k", `{"items": {"a": {"n": 1}}}`, `{"items": "{\"b\": {\"n\": 2}}"}`},
		},
		"a stream": {
			source: flush.Streams, each: flush.Each{Path: "items"}, columns: []string{"sku text .id", "n int64"},
			write: []any{"XADD", "k", "*", "items", `[{"id": "a", "n": 1}, {"id": "b", "n": 2}]`},
		},
	} {
		for _, take := range []bool{false, true} {
			t.Run(fmt.Sprint(name, ", take ", take), func(t *testing.T) {
				columns := flushtest.Overwritten(c.columns...)
				env := flushtest.NewEnv(t, rdb, flush.Mapping{
					Keys: "k", Source: c.source, Each: &c.each, Take: take, Missing: flush.Keep,
					Table: "line", Create: true, Key: columns[:1],
					Columns: columns[1:],
				})
				env.Do("FLUSHALL")
				env.Do(c.write...)

				env.RunPass()
				env.AssertRows("SELECT sku, n FROM line ORDER BY sku", "a 1;b 2")
				if c.source != flush.Streams {
					env.AssertReply(map[bool]string{false: "1", true: "0"}[take], "EXISTS", "k")
				}
			})
		}
	}
}
