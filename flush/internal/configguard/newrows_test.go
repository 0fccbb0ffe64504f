package configguard_test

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
	push    func(env *flushtest.Env, n int)
}

func orderKinds() map[string]orderKind {
	json := &flush.Each{Value: flush.EachJSON}
	pushJSON := func(env *flushtest.Env, n int) {
		env.Do("RPUSH", "orders", fmt.Sprintf(`{"n":%d,"amount":5,"debug":1}`, n))
	}
	addEntry := func(env *flushtest.Env, n int) { env.Do("XADD", "orders", "*", "n", n, "amount", 5) }
	pushItems := func(env *flushtest.Env, n int) {
		env.Do("RPUSH", "orders", fmt.Sprintf(`{"items":[{"n":%d,"amount":5}]}`, n))
	}
	setHash := func(env *flushtest.Env, n int) { env.Do("HSET", fmt.Sprint("order:", n), "n", n, "amount", 5) }
	items := &flush.Each{Value: flush.EachJSON, Path: "items"}

	return map[string]orderKind{
		"list": {
			mapping: flush.Mapping{Keys: "orders", Source: flush.Lists, Each: json, Take: true, Write: flush.Insert},
			push:    pushJSON,
		},
		"keyed list": {
			mapping: flush.Mapping{
				Keys: "orders", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Oldest: flush.Left}, Take: true,
				Key: flushtest.Columns("id int64 n"),
			},
			push: pushJSON,
		},
		"stream": {
			mapping: flush.Mapping{Keys: "orders", Source: flush.Streams, Take: true, Write: flush.Insert},
			push:    addEntry,
		},
		"path": {
			mapping: flush.Mapping{Keys: "orders", Source: flush.Lists, Each: items, Take: true, Write: flush.Insert},
			push:    pushItems,
		},
		"hash": {
			mapping: flush.Mapping{Keys: "order:{id}", Take: true, Key: flushtest.Columns("id int64")},
			push:    setHash,
		},
		"kept hash": {
			mapping: flush.Mapping{
				Keys: "order:{id}", Follow: true, Write: flush.Insert,
				Key: flushtest.Columns("id int64"),
			},
			push: setHash,
		},
	}
}

func (k orderKind) withColumns(columns ...string) flush.Mapping {
	m := k.mapping
	m.Table = "orders"
	m.Columns = flushtest.Overwritten(slices.Concat([]string{"n int64"}, columns)...)
	return m
}

// beyondSample is more entries than a worker samples to check a mapping's fields.
const beyondSample = 6000

const createOrders = "CREATE TABLE orders (id bigint UNIQUE, n bigint, amount bigint)"

func TestWrongFieldLosesNoValue(t *testing.T) {
	t.Parallel()
	for name, k := range orderKinds() {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64"))
			env.Exec(createOrders)
			k.push(env, 1)
			env.RunPass()

			env.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
			env.EditMappings(k.withColumns("cents int64"))
			env.RunPass()
			if k.mapping.Take { // there are no entries to check yet
				env.AssertPauses()
			}

			session := env.NewSession()
			k.push(env, 2)
			env.RunPassWith(session)
			env.AssertPauses("orders*")
			env.AssertContains(env.ReadStatus().Pauses, "field: amount")
			env.AssertRows("SELECT n, cents FROM orders", "1 5")

			// It replaces no field, so the new column is optional.
			env.Exec("ALTER TABLE orders ADD COLUMN coupon text", "ALTER TABLE orders ADD COLUMN debugs text")
			env.EditMappings(k.withColumns("cents int64 amount", "coupon text", "debugs text"))
			env.PassUntilFlushed(env.NewSession())
			env.AssertPauses()
			env.AssertRows("SELECT n, cents, coupon FROM orders ORDER BY n", "1 5 -;2 5 -")
		})
	}
}

func TestMisspelledFieldPausesNewMapping(t *testing.T) {
	t.Parallel()
	for name, k := range orderKinds() {
		if !k.mapping.Take {
			continue
		}
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("total int64 amuont"))
			env.Exec(createOrders, "ALTER TABLE orders ADD COLUMN total bigint")
			session := env.NewSession()
			env.RunPassWith(session)

			k.push(env, 1)
			env.RunPassWith(session)
			env.AssertPauses("orders*")
			env.AssertRows("SELECT count(*) FROM orders", "0")

			env.Resume("orders")
			env.RunPassWith(session)
			env.AssertRows("SELECT n, total FROM orders", "1 -")
		})
	}
}

func TestMisspelledPathSegmentPausesMapping(t *testing.T) {
	t.Parallel()
	for _, path := range []string{"prce.net.amount", "price.nte.amount", "price.nt.amount", "price.net.amuont"} {
		t.Run(path, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].withColumns("amount int64 "+path))
			env.Exec(createOrders)
			env.Do("RPUSH", "orders", `{"n":1,"price":{"net":{"amount":5}}}`)

			env.RunPass()

			env.AssertPauses("orders*")
		})
	}
}

// The migration comes first, so the old worker has taken entries that wait in lockkeeper_parked for the new one.
func TestRenamedColumnLosesNoEntryThatIsTakenAlready(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	flushtest.ForEachDatabase(t, func(t *testing.T, env *flushtest.Env) {
		env.Exec(createOrders)
		session := env.NewSession()
		k.push(env, 1)
		env.RunPassWith(session)

		env.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
		k.push(env, 2)
		env.RunPassWith(session)
		env.AssertRows("SELECT count(*) FROM lockkeeper_parked", "1")

		env.EditMappings(k.withColumns("cents int64"))
		env.PassUntilIdle(env.NewSession())
		env.AssertPauses("orders*")

		env.EditMappings(k.withColumns("cents int64 amount"))
		env.PassUntilIdle(env.NewSession())
		env.AssertRows("SELECT n, cents FROM orders ORDER BY n", "1 5;2 5")

		// The table shows that this column is new, not renamed.
		env.Exec("ALTER TABLE orders ADD COLUMN coupon varchar(10) DEFAULT 'none'")
		env.EditMappings(k.withColumns("coupon text"))
		k.push(env, 3)
		env.RunPass()
		env.AssertPauses()
		env.AssertRows("SELECT count(*) FROM orders", "3")
	}, k.withColumns("amount int64"))
}

func TestRenamedStatementValuePausesMapping(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	adding := func(name string) flush.Mapping {
		m := k.mapping
		m.Name = "orders"
		m.Write = ""
		m.Values = flushtest.Columns("n int64", name+" int64")
		m.SQL = []string{"INSERT INTO orders (n, amount) VALUES (:n, :" + name + ")"}
		return m
	}
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), adding("amount"))
	env.Exec(createOrders)
	k.push(env, 1)
	env.RunPass()

	env.EditMappings(adding("cents"))
	k.push(env, 2)
	env.RunPass()

	env.AssertPauses("orders*")
	env.AssertRows("SELECT n, amount FROM orders", "1 5")
}

// The first entries have the optional field under neither name, and the one that has it is beyond the sample.
func TestRenamedOptionalColumnPausesOnlyIfOldFieldAppears(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for _, field := range []string{"amount", "cents"} {
		t.Run(field, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64"))
			env.Exec(createOrders)
			k.push(env, 1)
			env.RunPass()

			env.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
			env.EditMappings(k.withColumns("cents int64"))
			env.Do("RPUSH", "orders", `{"n":2}`)
			env.RunPass()
			env.AssertPauses()

			env.DoMany(beyondSample, func(int) []any { return []any{"RPUSH", "orders", `{"n":3}`} })
			env.Do("RPUSH", "orders", `{"n":4,"`+field+`":5}`)
			env.PassUntilIdle(env.NewSession())
			if field == "amount" {
				env.AssertPauses("orders*")
				env.EditMappings(k.withColumns("cents int64 amount"))
				env.PassUntilIdle(env.NewSession())
			}
			env.AssertPauses()

			env.AssertRows("SELECT count(*), sum(cents) FROM orders", "6003 10")
		})
	}
}

func TestRenamedColumnIsDetectedInRenamedJob(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	old := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64"))
	old.Exec(createOrders)
	k.push(old, 1)
	old.RunPass()

	old.Exec("ALTER TABLE orders RENAME COLUMN amount TO cents")
	env := old.WithJobName("new")
	env.EditMappings(k.withColumns("cents int64"))
	env.RunPass()
	k.push(env, 2)
	env.RunPass()

	env.AssertPauses("orders*")
}

func TestWorkingMappingIsNotNewAfterALoss(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].withColumns("amount int64"))
	env.Exec(createOrders)
	env.Do("RPUSH", "orders", `{"n":1,"amount":5}`)
	env.RunPass()

	env.Do("FLUSHDB")
	env.Do("RPUSH", "orders", `{"n":2,"amounts":[]}`)
	env.RunPass()

	env.AssertRows("SELECT n FROM orders ORDER BY n", "1;2")
}

func TestOptionalFieldThatAllRowsHaveDoesNotPause(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	for name, prepare := range map[string]func(env *flushtest.Env){
		"a new job": func(*flushtest.Env) {},
		"after FLUSHDB": func(env *flushtest.Env) {
			k.push(env, 0)
			env.RunPass()
			env.Do("FLUSHDB")
		},
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64"))
			env.Exec(createOrders)
			for n := 1; n <= 20; n++ {
				env.Exec(fmt.Sprintf("INSERT INTO orders VALUES (%d, %[1]d, %[1]d)", n))
			}
			prepare(env)

			env.Do("RPUSH", "orders", `{"n":21,"debug":1}`)
			env.PassUntilIdle(env.NewSession())

			env.AssertPauses()
			env.AssertRows("SELECT n, amount FROM orders WHERE n = 21", "21 -")
		})
	}
}

func TestSimilarFieldThatStaysInRedisDoesNotPause(t *testing.T) {
	t.Parallel()
	for field, similar := range map[string]string{"new_amount": "amount", "_amount": "amount", "amount": "amounts"} {
		for _, merge := range []flush.Merge{flush.Add, ""} {
			t.Run(field+" "+string(merge), func(t *testing.T) {
				m := orderKinds()["hash"].withColumns("amount int64 " + field)
				m.Columns[1].Merge = merge
				env := flushtest.NewEnv(t, flushtest.StartRedis(t), m)
				env.Exec(createOrders, "INSERT INTO orders VALUES (1, 0, 10)")
				env.Do("HSET", "order:1", "n", 3, similar, 10)

				env.RunPass()

				env.AssertPauses()
				env.AssertRows("SELECT n, amount FROM orders", "3 10")
				env.AssertReply("10", "HGET", "order:1", similar)
			})
		}
	}
}

// The first entries lack the optional field, and have another one that no column takes.
func TestMisspelledFieldIsDetectedBeyondSample(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64 amuont"))
	env.Exec(createOrders)
	env.DoMany(beyondSample, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	env.Do("RPUSH", "orders", `{"n":2,"debug":1}`)
	env.PassUntilIdle(env.NewSession())
	env.AssertPauses()
	env.AssertRows("SELECT count(*) FROM orders", "6001")

	k.push(env, 3)
	env.RunPass()
	env.AssertPauses("orders*")

	env.EditMappings(k.withColumns("amount int64"))
	env.PassUntilIdle(env.NewSession())
	env.AssertRows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestFieldBeyondTheSampleIsNotMisspelt(t *testing.T) {
	t.Parallel()
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), orderKinds()["list"].withColumns("amount int64 price"))
	env.Exec(createOrders)
	env.DoMany(beyondSample, func(int) []any { return []any{"RPUSH", "orders", `{"n":1}`} })
	env.Do("RPUSH", "orders", `{"n":2,"price":5}`)
	env.PassUntilIdle(env.NewSession())

	env.Do("RPUSH", "orders", `{"n":3,"prices":[]}`)
	env.RunPass()

	env.AssertPauses()
	env.AssertRows("SELECT count(*), sum(amount) FROM orders", "6002 5")
}

func TestReplacedFieldPausesMappingWhenItFirstAppears(t *testing.T) {
	t.Parallel()
	k := orderKinds()["list"]
	env := flushtest.NewEnv(t, flushtest.StartRedis(t), k.withColumns("amount int64 price"))
	env.Exec(createOrders, "INSERT INTO orders VALUES (0, 0, 5)")
	env.Do("RPUSH", "orders", `{"n":1}`)
	env.RunPass()

	env.EditMappings(k.withColumns("amount int64"))
	env.Do("RPUSH", "orders", `{"n":2,"price":5}`)
	env.RunPass()

	env.AssertPauses("orders*")
}
