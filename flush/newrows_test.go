package flush_test

import (
	"fmt"
	"slices"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

// An orderKind is a way in which orders with the fields n and amount reach their table.
type orderKind struct {
	mapping flush.Mapping // without its columns
	push    func(w *world, n int)
}

func orderKinds() map[string]orderKind {
	json := &flush.Each{Value: flush.EachJSON}
	pushJSON := func(w *world, n int) { w.do("RPUSH", "orders", fmt.Sprintf(`{"n":%d,"amount":5,"debug":1}`, n)) }
	addEntry := func(w *world, n int) { w.do("XADD", "orders", "*", "n", n, "amount", 5) }
	return map[string]orderKind{
		"list":       {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: json, Take: true, Write: flush.Insert}, pushJSON},
		"keyed list": {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: json, Take: true, Key: columnsOf("id int64 n")}, pushJSON},
		"stream":     {flush.Mapping{Keys: "orders", Source: flush.Streams, Take: true, Write: flush.Insert}, addEntry},
		"path": {flush.Mapping{Keys: "orders", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Path: "items"}, Take: true, Write: flush.Insert},
			func(w *world, n int) { w.do("RPUSH", "orders", fmt.Sprintf(`{"items":[{"n":%d,"amount":5}]}`, n)) }},
		"hash": {flush.Mapping{Keys: "order:{id}", Take: true, Key: columnsOf("id int64")},
			func(w *world, n int) { w.do("HSET", fmt.Sprint("order:", n), "n", n, "amount", 5) }},
		"kept hash": {flush.Mapping{Keys: "order:{id}", Follow: true, Write: flush.Insert, Key: columnsOf("id int64")},
			func(w *world, n int) { w.do("HSET", fmt.Sprint("order:", n), "n", n, "amount", 5) }},
	}
}

func (k orderKind) with(columns ...string) flush.Mapping {
	m := k.mapping
	m.Table, m.Columns = "orders", columnsOf(slices.Concat([]string{"n int64"}, columns)...)
	return m
}

const createOrders = "CREATE TABLE orders (id bigint UNIQUE, n bigint, amount bigint)"

func TestWrongFieldLosesNoValue(t *testing.T) {
	t.Parallel()
	for name, k := range orderKinds() {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, realRedis(t), k.with("amount int64"))
			w.execAll(createOrders)
			k.push(w, 1)
			w.pass()
			w.execAll("ALTER TABLE orders RENAME COLUMN amount TO cents")
			w.edit(k.with("cents int64"))
			if w.pass(); k.mapping.Take { // the worker starts while there is nothing to judge by
				w.wantPauses()
			}
			s := w.session()
			k.push(w, 2)
			w.passOf(s)
			w.wantPauses("orders*")
			w.wantText(w.readStatus().Pauses, "field: amount")
			w.rows("SELECT n, cents FROM orders", "1 5")

			// It replaces no field, so the new column is optional.
			w.execAll("ALTER TABLE orders ADD COLUMN coupon text", "ALTER TABLE orders ADD COLUMN debugs text")
			w.edit(k.with("cents int64 amount", "coupon text", "debugs text"))
			w.drain(w.session())
			w.wantPauses()
			w.rows("SELECT n, cents, coupon FROM orders ORDER BY n", "1 5 -;2 5 -")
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
			w := newWorld(t, realRedis(t), k.with("total int64 amuont"))
			w.execAll(createOrders, "ALTER TABLE orders ADD COLUMN total bigint")
			s := w.session()
			w.passOf(s)
			k.push(w, 1)
			w.passOf(s)
			w.wantPauses("orders*")
			w.rows("SELECT count(*) FROM orders", "0")
			w.resume("orders")
			w.passOf(s)
			w.rows("SELECT n, total FROM orders", "1 -")
		})
	}
}

func TestMisspeltStepOfAPath(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"prce.net.amount", "price.nte.amount", "price.nt.amount", "price.net.amuont"} {
		w := newWorld(t, realRedis(t), orderKinds()["list"].with("amount int64 "+path))
		w.execAll(createOrders)
		w.do("RPUSH", "orders", `{"n":1,"price":{"net":{"amount":5}}}`)
		w.pass()
		w.wantPauses("orders*")
	}
}

// The migration comes first, so the old worker has taken entries that wait in lockkeeper_parked for the new one.
func TestRenamedColumnLosesNoEntryThatIsTakenAlready(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	onDatabases(t, func(t *testing.T, w *world) {
		w.execAll(createOrders)
		s := w.session()
		k.push(w, 1)
		w.passOf(s)
		w.execAll("ALTER TABLE orders RENAME COLUMN amount TO cents")
		k.push(w, 2)
		w.passOf(s)
		w.rows("SELECT count(*) FROM lockkeeper_parked", "1")
		w.edit(k.with("cents int64"))
		w.allPasses(w.session())
		w.wantPauses("orders*")
		w.edit(k.with("cents int64 amount"))
		w.allPasses(w.session())
		w.rows("SELECT n, cents FROM orders ORDER BY n", "1 5;2 5")

		// The table shows that this column is no renamed one.
		w.execAll("ALTER TABLE orders ADD COLUMN coupon varchar(10) DEFAULT 'none'")
		w.edit(k.with("coupon text"))
		k.push(w, 3)
		w.pass()
		w.wantPauses()
		w.rows("SELECT count(*) FROM orders", "3")
	}, k.with("amount int64"))
}

func TestRenamedValueOfAStatement(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	adding := func(name string) flush.Mapping {
		m := k.mapping
		m.Name, m.Write, m.Values = "orders", "", columnsOf("n int64", name+" int64")
		m.SQL = []string{"INSERT INTO orders (n, amount) VALUES (:n, :" + name + ")"}
		return m
	}
	w := newWorld(t, realRedis(t), adding("amount"))
	w.execAll(createOrders)
	k.push(w, 1)
	w.pass()
	w.edit(adding("cents"))
	k.push(w, 2)
	w.pass()
	w.wantPauses("orders*")
	w.rows("SELECT n, amount FROM orders", "1 5")
}

// The first entries have the optional field under neither name, and the one that has it is beyond the sample.
func TestRenamedOptionalColumn(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for _, field := range []string{"amount", "cents"} {
		w := newWorld(t, realRedis(t), k.with("amount int64"))
		w.execAll(createOrders)
		k.push(w, 1)
		w.pass()
		w.execAll("ALTER TABLE orders RENAME COLUMN amount TO cents")
		w.edit(k.with("cents int64"))
		w.do("RPUSH", "orders", `{"n":2}`)
		w.pass()
		w.wantPauses()
		w.sendMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":3}`} })
		w.do("RPUSH", "orders", `{"n":4,"`+field+`":5}`)
		w.allPasses(w.session())
		if field == "amount" {
			w.wantPauses("orders*")
			w.edit(k.with("cents int64 amount"))
			w.allPasses(w.session())
		}
		w.wantPauses()
		w.rows("SELECT count(*), sum(cents) FROM orders", "6003 10")
	}
}

func TestJobAndColumnRenamedTogether(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	old := newWorld(t, realRedis(t), k.with("amount int64"))
	old.execAll(createOrders)
	k.push(old, 1)
	old.pass()
	old.execAll("ALTER TABLE orders RENAME COLUMN amount TO cents")
	w := old.renamed("new")
	w.edit(k.with("cents int64"))
	w.pass()
	k.push(w, 2)
	w.pass()
	w.wantPauses("orders*")
}

func TestWorkingMappingIsNotNewAfterALoss(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), orderKinds()["list"].with("amount int64"))
	w.execAll(createOrders)
	w.do("RPUSH", "orders", `{"n":1,"amount":5}`)
	w.pass()
	w.do("FLUSHDB")
	w.do("RPUSH", "orders", `{"n":2,"amounts":[]}`)
	w.pass()
	w.rows("SELECT n FROM orders ORDER BY n", "1;2")
}

// No record says which field the column had, so only its rows tell a wrong field from an optional one.
func TestColumnRenamedWithoutARecord(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for name, forget := range map[string]func(w *world){
		"a new job": func(*world) {},
		"an emptied Redis": func(w *world) {
			k.push(w, 0)
			w.pass()
			w.do("FLUSHDB")
		},
	} {
		t.Run(name, func(t *testing.T) {
			onDatabases(t, func(t *testing.T, w *world) {
				w.execAll("CREATE TABLE orders (n bigint PRIMARY KEY, amount bigint, coupon bigint)")
				for n := 1; n <= 20; n++ {
					w.execAll(fmt.Sprintf("INSERT INTO orders VALUES (%d, %[1]d, NULLIF(%[1]d, 7))", n))
				}
				forget(w)
				w.execAll("ALTER TABLE orders RENAME COLUMN amount TO cents")
				w.edit(k.with("cents int64", "coupon int64"))
				_, _ = w.session().Pass(t.Context()) // it may halt
				w.acceptEmpty()
				w.pass() // the question outlasts this worker
				k.push(w, 21)
				w.pass()
				w.wantPauses("orders*")
				w.wantText(w.readStatus().Pauses, "amount")
				w.edit(k.with("cents int64 amount", "coupon int64"))
				w.allPasses(w.session())
				w.wantPauses()
				w.rows("SELECT cents, coupon FROM orders WHERE n = 21", "5 -")
			}, k.with("amount int64", "coupon int64"))
		})
	}
}

// The first entries lack the optional field, and have another one that no column takes.
func TestMisspeltFieldThatComesLate(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	w := newWorld(t, realRedis(t), k.with("amount int64 amuont"))
	w.execAll(createOrders)
	w.sendMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	w.do("RPUSH", "orders", `{"n":2,"debug":1}`)
	w.allPasses(w.session())
	w.wantPauses()
	w.rows("SELECT count(*) FROM orders", "6001")
	k.push(w, 3)
	w.pass()
	w.wantPauses("orders*")
	w.edit(k.with("amount int64"))
	w.allPasses(w.session())
	w.rows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestFieldBeyondTheSampleIsNotMisspelt(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), orderKinds()["list"].with("amount int64 price"))
	w.execAll(createOrders)
	w.sendMany(6000, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	w.do("RPUSH", "orders", `{"n":2,"price":5}`)
	w.allPasses(w.session())
	w.do("RPUSH", "orders", `{"n":3,"prices":[]}`)
	w.pass()
	w.wantPauses()
	w.rows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestFieldIsReplacedBeforeAnEntryHasIt(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	w := newWorld(t, realRedis(t), k.with("amount int64 price"))
	w.execAll(createOrders, "INSERT INTO orders VALUES (0, 0, 5)")
	w.do("RPUSH", "orders", `{"n":1}`)
	w.pass()
	w.edit(k.with("amount int64"))
	w.do("RPUSH", "orders", `{"n":2,"price":5}`)
	w.pass()
	w.wantPauses("orders*")
}
