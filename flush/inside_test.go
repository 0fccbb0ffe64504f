package flush_test

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// columnsOf returns columns for texts such as "sku text data.sku": a name, a type, and perhaps a field.
func columnsOf(texts ...string) (columns []flush.Column) {
	for _, text := range texts {
		words := append(strings.Fields(text), "")
		columns = append(columns, flush.Column{Name: words[0], Type: flush.Type(words[1]), Field: words[2]})
	}
	return columns
}

// wantNoDifference checks that verify compares all mappings, and finds their rows right.
func (w *world) wantNoDifference() {
	w.t.Helper()
	for table, v := range w.verify(flush.VerifyOptions{}) {
		if v.Differ+v.Orphans+v.Unreadable > 0 || v.Same == 0 {
			w.t.Errorf("verify of %s: %+v", table, v)
		}
	}
}

// firstPlan returns the plan of the first mapping.
func (w *world) firstPlan() flush.TablePlan {
	w.t.Helper()
	plan, err := w.engine(w.conn, nil).Plan(w.t.Context(), w.sink, flush.PlanOptions{})
	w.succeeds(err)
	return plan.Tables[0]
}

func products() flush.Mapping {
	return flush.Mapping{
		Keys: "product:{id}", Follow: true, Table: "product", Create: true,
		Key: columnsOf("id int64"), Columns: columnsOf("sku text data.sku", "size int64 data.sizes.0", "name text"),
	}
}

const allProducts = "SELECT id, sku, size, name FROM product ORDER BY id"

func TestJSONInsideField(t *testing.T) {
	t.Parallel()
	eachRedis(t, func(t *testing.T, w *world) {
		w.do("HSET", "product:1", "data", `{"sku": "a", "sizes": [4, 5]}`, "name", "hat")
		w.do("HSET", "product:2", "data", `{"sku": "inner"}`, "data.sku", "very name")
		w.do("HSET", "product:3", "data", `{"sku": "cut`)
		w.do("HSET", "product:4", "data", "a field of its own", "name", "cap")
		w.do("HSET", "product:5", "data", "no JSON")
		w.do("HSET", "product:6", "data", `{"SKU": "b"}`)
		w.do("HSET", "product:7", "data", `a:1:{s:3:"sku";s:1:"a";}`)
		s := w.session()
		w.passOf(s)
		w.rows(allProducts, "1 a 4 hat;2 very name - -;4 - - cap;5 - - -")
		w.parked("product:3", "JSON")
		w.parked("product:7", "PHP's serialize")
		w.parked("product:6", "SKU")

		w.do("HSET", "product:1", "data", `{"sku": "c"}`)
		w.passOf(s)
		w.rows(allProducts, "1 c - hat;2 very name - -;4 - - cap;5 - - -")
		w.wantNoDifference()
		w.wantText(w.load(flush.LoadOptions{}).Tables[0].Refusal, "no column takes the whole field data")
	}, products())
}

// An optional field with a point in its name stays NULL beside a text that only begins like JSON.
func TestTextWithABracketIsNoJSON(t *testing.T) {
	t.Parallel()
	m := products()
	m.Columns = []flush.Column{m.Columns[0], {Name: "name", Field: "data", Type: flush.Text}}
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "product:1", "data", "[Draft] hat")
	w.do("HSET", "product:2", "data", "{name} cap")
	w.pass()
	w.rows("SELECT sku, name FROM product ORDER BY id", "- [Draft] hat;- {name} cap")
}

// A name with a point keeps the digest and the load that it had before fields could have paths.
func TestFieldWithPointInItsName(t *testing.T) {
	t.Parallel()
	m := products()
	m.Columns = m.Columns[:1]
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "product:1", "data.sku", "a", "data", "{}")
	w.pass()
	w.wantReply("adfba10e74dfa3600bde", "HGET", "lockkeeper:flush:{players}:digests:product", "product:1")
	w.do("FLUSHALL")
	w.load(flush.LoadOptions{})
	w.wantReply("a", "HGET", "product:1", "data.sku")

	w.do("FLUSHALL")
	w.execAll("DELETE FROM lockkeeper_fence") // no worker of this version has written the rows
	w.load(flush.LoadOptions{})
	w.wantReply("a", "HGET", "product:1", "data.sku")
}

func TestLoadOfFieldAndItsParts(t *testing.T) {
	t.Parallel()
	m := products()
	m.Columns = columnsOf("sku text data.sku", "data json")
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "product:1", "data", `{"sku": "a"}`)
	w.pass()
	w.do("FLUSHALL")
	w.load(flush.LoadOptions{})
	w.wantReply(`[data]`, "HKEYS", "product:1")
}

func TestTakeOfJSONInsideField(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "stats:{id}", Take: true, Table: "post", Write: flush.Update, Key: columnsOf("id int64"), Columns: columnsOf("views int64 hits.web")}
	m.Columns[0].Merge = flush.Add
	w := newWorld(t, realRedis(t), m).createPosts()
	w.do("HSET", "stats:1", "hits", `{"web": 3}`)
	w.do("HSET", "stats:2", "hits", "77", "hits.web", "4")
	w.pass()
	w.rows(allViews, "103;204;300")
	w.wantReply("0", "EXISTS", "stats:1")
	w.wantReply("[hits]", "HKEYS", "stats:2")
}

func forms() flush.Mapping {
	return flush.Mapping{Keys: "form:{id}", Follow: true, Table: "form", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("answers json .", "size int64")}
}

func TestWholeHashAsJSON(t *testing.T) {
	t.Parallel()
	m := forms()
	m.Limit = 1500
	eachWorld(t, func(t *testing.T, w *world) {
		w.do("HSET", "form:1", "size", "4", "colour", `"blue" <b>`)
		w.do("HSET", "form:2", "photo", "\xff")
		w.do("SET", "form:3", "text")
		for _, size := range []int{1200, 1501} {
			args := []any{"HSET", fmt.Sprint("form:", size)}
			for i := range size {
				args = append(args, i, i)
			}
			w.do(args...)
		}
		s := w.session()
		w.passOf(s)
		w.rows("SELECT answers, size FROM form WHERE id < 9", `{"colour":"\"blue\" <b>","size":"4"} 4`)
		w.parked("form:2", "photo")
		w.parked("form:3", "not a hash")
		w.parked("form:1501", "limit")

		w.do("HSET", "form:1", "added", "")
		w.do("HDEL", "form:1", "colour")
		w.passOf(s)
		w.rows("SELECT answers FROM form WHERE id < 9", `{"added":"","size":"4"}`)
		w.wantNoDifference()

		w.do("FLUSHALL")
		w.load(flush.LoadOptions{})
		w.wantReply("[ 4]", "HMGET", "form:1", "added", "size")
		w.wantReply("1200", "HLEN", "form:1200")
	}, m)
}

func TestWholeHashIsTaken(t *testing.T) {
	t.Parallel()
	m := forms()
	m.Take, m.Follow, m.Quoted = true, false, true
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "form:1", `"size"`, "4", "tags", `["a"]`, "plain", "text")
	if p := w.firstPlan(); p.Take != 1 || p.Insert != 1 {
		t.Errorf("the plan is %+v", p)
	}
	w.pass()
	w.rows("SELECT answers, size FROM form", `{"size":4,"plain":"text","tags":["a"]} 4`)
	w.wantReply("0", "EXISTS", "form:1")
}

func TestJSONOfStreamEntries(t *testing.T) {
	t.Parallel()
	for _, take := range []bool{false, true} {
		w := newWorld(t, realRedis(t), flush.Mapping{
			Keys: "events", Source: flush.Streams, Take: take, Table: "event", Create: true, Columns: columnsOf("id text", "sku text data.sku", "fields json ."),
		})
		w.do("XADD", "events", "1-1", "kind", "sale", "data", `{"sku":"a"}`)
		w.pass()
		w.rows("SELECT id, sku, fields FROM event", `1-1 a {"data":"{\"sku\":\"a\"}","kind":"sale"}`)
	}
}

func orderLines() flush.Mapping {
	return flush.Mapping{
		Keys: "order:{id}", Source: flush.Documents, Each: &flush.Each{Path: "items"}, Follow: true, Table: "line", Create: true,
		Key: columnsOf("id int64", "sku text"), Columns: columnsOf("n int64", "place int64 position", "buyer text $.buyer.name"),
	}
}

const allOrderLines = "SELECT id, sku, n, place, buyer FROM line ORDER BY id, sku"

func TestRowForEachElement(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.do("SET", "order:1", `{"buyer": {"name": "Ann"}, "items": [{"sku": "a", "n": 1}, {"sku": "b"}, {"sku": "a", "n": 3}]}`)
		w.do("SET", "order:2", `{"items": []}`)
		w.do("SET", "order:3", `{"items": null}`)
		w.do("SET", "order:4", `{"itmes": []}`)
		w.do("SET", "order:5", `{"items": [{"sku": "a"}, {"sku": "b", "n": "many"}]}`)
		w.do("SET", "order:6", `{"n": 1, "items": [{"sku": "a"}]}`)
		w.do("SET", "order:7", `{"items": 7}`)
		if p := w.firstPlan(); p.Insert != 2 || p.Update != 1 || p.Park != 4 {
			t.Errorf("the plan is %+v", p)
		}
		w.pass()
		w.rows(allOrderLines, "1 a 3 2 Ann;1 b - 1 Ann")
		w.parked("order:4", "it has no items")
		w.parked("order:5", `element \"1\" of items`)
		w.parked("order:6", "field: $.n")
		w.parked("order:7", "no array or map")
		w.wantNoDifference()
		w.execAll("UPDATE line SET n = 9 WHERE sku = 'b'")
		if v := w.verify(flush.VerifyOptions{})["line"]; v.Differ != 1 {
			t.Errorf("verify has %+v", v)
		}
		w.wantText(w.load(flush.LoadOptions{}).Tables[0].Refusal, "only the elements of items")
	}, orderLines())
}

func TestElementsOfEachSource(t *testing.T) {
	t.Parallel()
	rdb := realRedis(t)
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
				columns := columnsOf(c.columns...)
				w := newWorld(t, rdb, flush.Mapping{Keys: "k", Source: c.source, Each: &c.each, Take: take, Table: "line", Create: true, Key: columns[:1], Columns: columns[1:]})
				w.do("FLUSHALL")
				w.do(c.write...)
				w.pass()
				w.rows("SELECT sku, n FROM line ORDER BY sku", "a 1;b 2")
				if c.source != flush.Streams {
					w.wantReply(map[bool]string{false: "1", true: "0"}[take], "EXISTS", "k")
				}
			})
		}
	}
}

// An entry of which one element lacks its row is parked whole, so that its retry adds nothing twice.
func TestElementsAreTakenTogether(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{
		Keys: "batches", Source: flush.Lists, Each: &flush.Each{Path: "."}, Take: true, Table: "post", Write: flush.Update,
		Key: columnsOf("id int64 name"), Columns: []flush.Column{{Name: "views", Field: "value", Type: flush.Int64, Merge: flush.Add}},
	}
	onDatabases(t, func(t *testing.T, w *world) {
		w.createPosts()
		w.do("RPUSH", "batches", `{"1": 1, "2": 1}`, `{"1": 10, "4": 10}`, `{}`, `{"3": 5}`)
		w.wantTaken(4)
		w.pass()
		w.rows(allViews, "101;201;305")
		w.wantText(w.parkedEntries()[`={"1": 10, "4": 10}`].Reason, "no row with id = 4")
		w.execAll("INSERT INTO post VALUES (4, 'd', 400, 0)")
		w.retryEntries()
		w.pass()
		w.rows(allViews, "111;201;305;410")
	}, m)
}

func TestElementsForStatements(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), flush.Mapping{
		Keys: "batches", Source: flush.Lists, Each: &flush.Each{Path: "ids"}, Take: true, Name: "views",
		Values: columnsOf("id int64 value", "n int64 $.n"), SQL: []string{"UPDATE post SET views = views + :n WHERE id = :id"},
	}).createPosts()
	w.do("RPUSH", "batches", `{"n": 2, "ids": [1, 3, 1]}`, `{"n": 1, "ids": []}`)
	w.pass()
	w.rows(allViews, "104;200;302")
}

func TestValuesOfRubyAndPHP(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "theme:{id}", Follow: true, Table: "theme", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("name text", "raw bytes", "kept text", "n int64")}
	m.Columns[2].KeepSerialized = true
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "theme:1", "name", `s:4:"dark";`)
	w.do("HSET", "theme:2", "name", "\x04\x08I\"\x09dark\x06:\x06ET")
	w.do("HSET", "theme:3", "n", "i:5;")
	w.do("HSET", "theme:4", "name", `s:5:"dark";`, "raw", "N;", "kept", "b:1;")
	w.do("HSET", "theme:5", "name", "a:1:{i:0;N;}")
	w.do("HSET", "theme:6", "name", `O:3:"Box":0:{}`)
	w.pass()
	w.rows("SELECT id, name, raw, kept FROM theme", `4 s:5:"dark"; x4e3b b:1;;5 a:1:{i:0;N;} - -;6 O:3:"Box":0:{} - -`)
	w.parked("theme:1", "PHP's serialize")
	w.parked("theme:2", "Ruby's Marshal")
	w.parked("theme:3", "PHP's serialize")
}

// The advice for a null in a NOT NULL column works, although the mapping has a default already.
func TestRequiredDefaultReplacesNull(t *testing.T) {
	t.Parallel()
	zero := "0"
	m := flush.Mapping{Keys: "try:{id}", Source: flush.Documents, Follow: true, Table: "try", Key: columnsOf("id int64"), Columns: columnsOf("n int64")}
	m.Columns[0].Default = &zero
	w := newWorld(t, realRedis(t), m)
	w.execAll("CREATE TABLE try (id integer PRIMARY KEY, n integer NOT NULL)")
	w.do("SET", "try:1", `{"n": null}`)
	w.pass()
	w.parked("try:1", "add required: true")
	m.Columns[0].Required = true
	w.edit(m)
	w.pass()
	w.rows("SELECT id, n FROM try", "1 0")
}

// A field leaves its hash only if a column gets its value from it.
func TestTakeLeavesJSONThatNoColumnUses(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "stats:{id}", Take: true, Table: "stats", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("n int64 meta.views", "m int64 meta.é😀.1")}
	left := []string{
		`{"title": "views"}`, `{"old": {"views": 1}, "a\"": "\"views\": 1"}`, `["views", {"views": 1}]`, `{"é😀": [[1, 2]]}`, `[draft`, `{"cut`,
		`a:1:{s:7:"reviews";i:1;}`,
	}
	taken := []string{
		` {"a": [{}, "]"], "views" : 1}`, `"{\"views\": 1}"`, `["com.shop.Meta", {"views": 1}]`, `{"\u00e9\ud83d\ude00": [[0, 0], 1]}`,
	}
	eachRedis(t, func(t *testing.T, w *world) {
		for i, text := range slices.Concat(left, taken) {
			w.do("HSET", fmt.Sprint("stats:", i), "meta", text)
		}
		w.do("HSET", "stats:99", "meta", `{"views": 5}`, "meta.views", 1)
		if p := w.firstPlan(); p.Take != len(taken)+1 || p.Park != 0 {
			t.Errorf("the plan is %+v", p)
		}
		w.pass()
		w.rows("SELECT count(*), sum(coalesce(n, m)) FROM stats", "5 5")
		for i, text := range left {
			w.wantReply(text, "HGET", fmt.Sprint("stats:", i), "meta")
		}
		w.wantReply("[meta]", "HKEYS", "stats:99")
		w.status(0, 0)
	}, m)
}

func TestTakeReportsSerializedFieldBehindPath(t *testing.T) {
	t.Parallel()
	m := products()
	m.Take, m.Follow = true, false
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "product:1", "data", `a:1:{s:3:"sku";s:3:"hat";}`, "name", "hat")
	if p := w.firstPlan(); p.Park != 1 {
		t.Errorf("the plan is %+v", p)
	}
	w.pass()
	w.rows(allProducts, "")
	w.parked("product:1", "PHP's serialize")
	w.do("HSET", "product:1", "data", `{"sku": "a"}`)
	w.pass()
	w.rows(allProducts, "1 a - hat")
}

func TestIDOfStreamEntryAroundElements(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), flush.Mapping{
		Keys: "orders", Source: flush.Streams, Take: true, Each: &flush.Each{Path: "items"}, Table: "line", Create: true,
		Key: columnsOf("sku text .id"), Columns: columnsOf("entry text $.id"),
	})
	w.do("XADD", "orders", "1-1", "items", `[{"id": "a"}]`)
	w.pass()
	w.rows("SELECT sku, entry FROM line", "a 1-1")
}
