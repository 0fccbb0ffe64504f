package meaning_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
)

// An orderKind is a way in which orders with the fields n and amount reach their table.
type orderKind struct {
	mapping flush.Mapping // without its columns
	push    func(w *flushtest.Env, n int)
}

func orderKinds() map[string]orderKind {
	json := &flush.Each{Value: flush.EachJSON}
	pushJSON := func(w *flushtest.Env, n int) {
		w.Do("RPUSH", "orders", fmt.Sprintf(`{"n":%d,"amount":5,"debug":1}`, n))
	}
	addEntry := func(w *flushtest.Env, n int) { w.Do("XADD", "orders", "*", "n", n, "amount", 5) }
	return map[string]orderKind{
		"list":       {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: json, Take: true, Write: flush.Insert}, pushJSON},
		"keyed list": {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: json, Take: true, Key: flushtest.Columns("id int64 n")}, pushJSON},
		"stream":     {flush.Mapping{Keys: "orders", Source: flush.Streams, Take: true, Write: flush.Insert}, addEntry},
		"path": {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Path: "items"}, Take: true, Write: flush.Insert},
			func(w *flushtest.Env, n int) {
				w.Do("RPUSH", "orders", fmt.Sprintf(`{"items":[{"n":%d,"amount":5}]}`, n))
			}},
		"hash": {flush.Mapping{Keys: "order:{id}", Take: true, Key: flushtest.Columns("id int64")},
			func(w *flushtest.Env, n int) { w.Do("HSET", fmt.Sprint("order:", n), "n", n, "amount", 5) }},
		"kept hash": {flush.Mapping{Keys: "order:{id}", Follow: true, Write: flush.Insert, Key: flushtest.Columns("id int64")},
			func(w *flushtest.Env, n int) { w.Do("HSET", fmt.Sprint("order:", n), "n", n, "amount", 5) }},
	}
}

func (k orderKind) with(columns ...string) flush.Mapping {
	m := k.mapping
	m.Table, m.Columns = "orders", flushtest.Columns(slices.Concat([]string{"n int64"}, columns)...)
	return m
}

const createOrders = "CREATE TABLE orders (id bigint UNIQUE, n bigint, amount bigint)"

func TestWrongFieldLosesNoValue(t *testing.T) {
	t.Parallel()
	for name, k := range orderKinds() {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64"))
			w.Exec(createOrders)
			k.push(w, 1)
			w.RunPass()
			w.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
			w.EditMappings(k.with("cents int64"))
			if w.RunPass(); k.mapping.Take { // the worker starts while there is nothing to judge by
				w.AssertPauses()
			}
			s := w.NewSession()
			k.push(w, 2)
			w.RunPassWith(s)
			w.AssertPauses("orders*")
			w.AssertContains(w.ReadStatus().Pauses, "field: amount")
			w.AssertRows("SELECT n, cents FROM orders", "1 5")

			// It replaces no field, so the new column is optional.
			w.Exec("ALTER TABLE orders ADD COLUMN coupon text", "ALTER TABLE orders ADD COLUMN debugs text")
			w.EditMappings(k.with("cents int64 amount", "coupon text", "debugs text"))
			w.PassUntilFlushed(w.NewSession())
			w.AssertPauses()
			w.AssertRows("SELECT n, cents, coupon FROM orders ORDER BY n", "1 5 -;2 5 -")
		})
	}
}

func TestMisspeltFieldOfANewMapping(t *testing.T) {
	t.Parallel()
	for name, k := range orderKinds() {
		if !k.mapping.Take {
			continue
		}
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("total int64 amuont"))
			w.Exec(createOrders, "ALTER TABLE orders ADD COLUMN total bigint")
			s := w.NewSession()
			w.RunPassWith(s)
			k.push(w, 1)
			w.RunPassWith(s)
			w.AssertPauses("orders*")
			w.AssertRows("SELECT count(*) FROM orders", "0")
			w.Resume("orders")
			w.RunPassWith(s)
			w.AssertRows("SELECT n, total FROM orders", "1 -")
		})
	}
}

func TestMisspeltStepOfAPath(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"prce.net.amount", "price.nte.amount", "price.nt.amount", "price.net.amuont"} {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].with("amount int64 "+path))
		w.Exec(createOrders)
		w.Do("RPUSH", "orders", `{"n":1,"price":{"net":{"amount":5}}}`)
		w.RunPass()
		w.AssertPauses("orders*")
	}
}

// The migration comes first, so the old worker has taken entries that wait in lockkeeper_parked for the new one.
func TestRenamedColumnLosesNoEntryThatIsTakenAlready(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	flushtest.ForEachDatabase(t, func(t *testing.T, w *flushtest.Env) {
		w.Exec(createOrders)
		s := w.NewSession()
		k.push(w, 1)
		w.RunPassWith(s)
		w.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
		k.push(w, 2)
		w.RunPassWith(s)
		w.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")
		w.EditMappings(k.with("cents int64"))
		w.PassUntilIdle(w.NewSession())
		w.AssertPauses("orders*")
		w.EditMappings(k.with("cents int64 amount"))
		w.PassUntilIdle(w.NewSession())
		w.AssertRows("SELECT n, cents FROM orders ORDER BY n", "1 5;2 5")

		// The table shows that this column is no renamed one.
		w.Exec("ALTER TABLE orders ADD COLUMN coupon varchar(10) DEFAULT 'none'")
		w.EditMappings(k.with("coupon text"))
		k.push(w, 3)
		w.RunPass()
		w.AssertPauses()
		w.AssertRows("SELECT count(*) FROM orders", "3")
	}, k.with("amount int64"))
}

func TestRenamedValueOfAStatement(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	adding := func(name string) flush.Mapping {
		m := k.mapping
		m.Name, m.Write, m.Values = "orders", "", flushtest.Columns("n int64", name+" int64")
		m.SQL = []string{"INSERT INTO orders (n, amount) VALUES (:n, :" + name + ")"}
		return m
	}
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), adding("amount"))
	w.Exec(createOrders)
	k.push(w, 1)
	w.RunPass()
	w.EditMappings(adding("cents"))
	k.push(w, 2)
	w.RunPass()
	w.AssertPauses("orders*")
	w.AssertRows("SELECT n, amount FROM orders", "1 5")
}

// The first entries have the optional field under neither name, and the one that has it is beyond the sample.
func TestRenamedOptionalColumn(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for _, field := range []string{"amount", "cents"} {
		w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64"))
		w.Exec(createOrders)
		k.push(w, 1)
		w.RunPass()
		w.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
		w.EditMappings(k.with("cents int64"))
		w.Do("RPUSH", "orders", `{"n":2}`)
		w.RunPass()
		w.AssertPauses()
		w.DoMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":3}`} })
		w.Do("RPUSH", "orders", `{"n":4,"`+field+`":5}`)
		w.PassUntilIdle(w.NewSession())
		if field == "amount" {
			w.AssertPauses("orders*")
			w.EditMappings(k.with("cents int64 amount"))
			w.PassUntilIdle(w.NewSession())
		}
		w.AssertPauses()
		w.AssertRows("SELECT count(*), sum(cents) FROM orders", "6003 10")
	}
}

func TestJobAndColumnRenamedTogether(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64"))
	old.Exec(createOrders)
	k.push(old, 1)
	old.RunPass()
	old.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
	w := old.WithJobName("new")
	w.EditMappings(k.with("cents int64"))
	w.RunPass()
	k.push(w, 2)
	w.RunPass()
	w.AssertPauses("orders*")
}

func TestWorkingMappingIsNotNewAfterALoss(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].with("amount int64"))
	w.Exec(createOrders)
	w.Do("RPUSH", "orders", `{"n":1,"amount":5}`)
	w.RunPass()
	w.Do("FLUSHDB")
	w.Do("RPUSH", "orders", `{"n":2,"amounts":[]}`)
	w.RunPass()
	w.AssertRows("SELECT n FROM orders ORDER BY n", "1;2")
}

func TestOptionalFieldThatAllRowsHaveDoesNotPause(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for name, prepare := range map[string]func(w *flushtest.Env){
		"a new job": func(*flushtest.Env) {},
		"after FLUSHDB": func(w *flushtest.Env) {
			k.push(w, 0)
			w.RunPass()
			w.Do("FLUSHDB")
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64"))
			w.Exec(createOrders)
			for n := 1; n <= 20; n++ {
				w.Exec(fmt.Sprintf("INSERT INTO orders VALUES (%d, %[1]d, %[1]d)", n))
			}
			prepare(w)
			w.Do("RPUSH", "orders", `{"n":21,"debug":1}`)
			w.PassUntilIdle(w.NewSession())
			w.AssertPauses()
			w.AssertRows("SELECT n, amount FROM orders WHERE n = 21", "21 -")
		})
	}
}

func TestSimilarFieldThatStaysInRedisDoesNotPause(t *testing.T) {
	t.Parallel()
	for field, similar := range map[string]string{"new_amount": "amount", "_amount": "amount", "amount": "amounts"} {
		for _, merge := range []flush.Merge{flush.Add, ""} {
			t.Run(field+" "+string(merge), func(t *testing.T) {
				m := orderKinds()["hash"].with("amount int64 " + field)
				m.Columns[1].Merge = merge
				w := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
				w.Exec(createOrders, "INSERT INTO orders VALUES (1, 0, 10)")
				w.Do("HSET", "order:1", "n", 3, similar, 10)
				w.RunPass()
				w.AssertPauses()
				w.AssertRows("SELECT n, amount FROM orders", "3 10")
				w.AssertReply("10", "HGET", "order:1", similar)
			})
		}
	}
}

// The first entries lack the optional field, and have another one that no column takes.
func TestMisspeltFieldThatComesLate(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64 amuont"))
	w.Exec(createOrders)
	w.DoMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	w.Do("RPUSH", "orders", `{"n":2,"debug":1}`)
	w.PassUntilIdle(w.NewSession())
	w.AssertPauses()
	w.AssertRows("SELECT count(*) FROM orders", "6001")
	k.push(w, 3)
	w.RunPass()
	w.AssertPauses("orders*")
	w.EditMappings(k.with("amount int64"))
	w.PassUntilIdle(w.NewSession())
	w.AssertRows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestFieldBeyondTheSampleIsNotMisspelt(t *testing.T) {
	t.Parallel()
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].with("amount int64 price"))
	w.Exec(createOrders)
	w.DoMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	w.Do("RPUSH", "orders", `{"n":2,"price":5}`)
	w.PassUntilIdle(w.NewSession())
	w.Do("RPUSH", "orders", `{"n":3,"prices":[]}`)
	w.RunPass()
	w.AssertPauses()
	w.AssertRows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestFieldIsReplacedBeforeAnEntryHasIt(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	w := flushtest.NewEnv(t, flushtest.StartRedis(t), k.with("amount int64 price"))
	w.Exec(createOrders, "INSERT INTO orders VALUES (0, 0, 5)")
	w.Do("RPUSH", "orders", `{"n":1}`)
	w.RunPass()
	w.EditMappings(k.with("amount int64"))
	w.Do("RPUSH", "orders", `{"n":2,"price":5}`)
	w.RunPass()
	w.AssertPauses("orders*")
}
