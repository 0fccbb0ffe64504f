package flush_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func carts() flush.Mapping {
	return flush.Mapping{
		Keys: "cart:{owner}", Each: &flush.Each{Name: "{sku}"}, Follow: true, Missing: flush.Delete, Table: "cart", Create: true,
		Key: columnsOf("sku text", "owner int64"), Columns: columnsOf("n int64 value"),
	}
}

const allCarts = "SELECT owner, sku, n FROM cart ORDER BY owner, sku"

func bannedSet() flush.Mapping {
	return flush.Mapping{Keys: "banned", Source: flush.Sets, Missing: flush.Delete, Table: "banned", Create: true, Columns: columnsOf("member text")}
}

const allBanned = "SELECT member FROM banned ORDER BY member"

func TestRemovedEntryLosesItsRow(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.execAll("INSERT INTO cart (owner, sku, n) VALUES (9, 'no key', 1)")
		w.do("HSET", "cart:1", "hat", 1, "cap", 2, "pin", 3)
		w.do("HSET", "cart:2", "hat", 4)
		w.do("HSET", "cart:3", "hat", 5)
		s := w.session()
		w.allPasses(s)

		w.do("HDEL", "cart:1", "hat")
		w.do("HSET", "cart:1", "cap", "bad")
		w.do("HDEL", "cart:2", "hat")
		w.do("HSET", "cart:03", "cap", 6)
		if p := w.firstPlan(); p.Delete != 2 {
			t.Errorf("the plan is %+v", p)
		}
		if v := w.verify(flush.VerifyOptions{})["cart"]; v.Differ != 1 || v.Orphans != 2 {
			t.Errorf("verify has %+v", v)
		}
		w.allPasses(s)
		w.rows(allCarts, "1 cap 2;1 pin 3;3 hat 5;9 no key 1")
		w.parked("cart:03", "part {owner}")

		w.do("HSET", "cart:1", "hat", 1)
		w.allPasses(s)
		w.rows(allCarts, "1 cap 2;1 hat 1;1 pin 3;3 hat 5;9 no key 1")
	}, carts())
}

// The table of an application may ignore case, and have no index for the key.
func TestRemovedEntryInTableThatIgnoresCase(t *testing.T) {
	t.Parallel()
	m := carts()
	m.Create, m.Key = false, columnsOf("owner text", "sku text")
	onPlaces(t, []string{"SQLite", "MariaDB"}, func(t *testing.T, w *world) {
		text := "varchar(20) COLLATE utf8mb4_general_ci"
		if w.place.Kind == sqlfence.SQLite {
			text = "text COLLATE NOCASE"
		}
		w.execAll(fmt.Sprintf("CREATE TABLE cart (owner %s, sku %[1]s, n bigint, PRIMARY KEY (owner, sku))", text),
			"INSERT INTO cart VALUES ('ann', 'HAT', 1), ('ann', 'gone', 1), ('ANN', 'of another key', 1)")
		w.do("HSET", "cart:ann", "hat", 2)
		w.allPasses(w.session())
		w.rows(allCarts, "ann HAT 2;ANN of another key 1")
	}, m)
}

func TestRemovedEntriesOfLargeKey(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), bannedSet())
	args := []any{"SADD", "banned"}
	for i := range 6000 {
		args = append(args, fmt.Sprint("m", i))
	}
	w.do(args...)
	s := w.session()
	w.allPasses(s)
	w.do("SREM", "banned", "m0", "m3000", "m5999")
	w.allPasses(s)
	w.rows("SELECT count(*), count(CASE WHEN member IN ('m0', 'm3000', 'm5999') THEN 1 END) FROM banned", "5997 0")
	w.do("DEL", "banned")
	w.allPasses(s)
	w.rows(allBanned, "")
}

// Elements that move between two pages of a list are missed by the read, and must keep their rows all the same.
func TestElementThatMovesKeepsItsRow(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "line", Source: flush.Lists, Each: &flush.Each{}, Missing: flush.Delete, Table: "line", Create: true, Key: columnsOf("id int64 value")}
	w := newWorld(t, realRedis(t), m)
	args := []any{"RPUSH", "line"}
	for i := range 3000 {
		args = append(args, i)
	}
	w.do(args...)
	w.allPasses(w.session())
	w.do("RPUSH", "line", 3000)
	hasPopped := false
	s := w.begin(w.engine(w.conn, func(cfg *flush.Config) {
		cfg.Trace.Read = func(int) {
			if !hasPopped {
				w.do("LPOP", "line", 10)
			}
			hasPopped = true
		}
	}))
	w.passOf(s)
	w.rows("SELECT count(*) FROM line WHERE id >= 10", "2991")
	w.allPasses(s)
	w.rows("SELECT count(*) FROM line", "2991")
}

func TestFirstPassThatDeletesMostRowsPauses(t *testing.T) {
	t.Parallel()
	for remedy, want := range map[string]string{"resume": "a", "load": "a;b;c", "edit": "a;b;c", "resume without the key": ""} {
		t.Run(remedy, func(t *testing.T) {
			t.Parallel()
			w := newWorld(t, realRedis(t), bannedSet())
			w.execAll("INSERT INTO banned (member) VALUES ('a'), ('b'), ('c')")
			if want != "" {
				w.do("SADD", "banned", "a")
			}
			observer, err := flush.New(w.conn, struct{ flush.Sink }{}, w.cfg)
			w.succeeds(err)
			plan, err := observer.Plan(t.Context(), w.sink, flush.PlanOptions{})
			w.succeeds(err)
			w.wantText(plan.WouldPause, "of the 3 rows of the table banned")
			w.pass()
			w.wantPauses("banned*")
			w.rows(allBanned, "a;b;c")
			switch remedy {
			case "load":
				w.load(flush.LoadOptions{})
			case "edit":
				m := bannedSet()
				m.Missing = ""
				w.edit(m)
			default:
				w.resume("banned")
			}
			s := w.session()
			w.passOf(s)
			w.allPasses(s)
			w.wantPauses()
			w.rows(allBanned, want)
		})
	}
}

func TestDeletesAreAddedToRunningMapping(t *testing.T) {
	t.Parallel()
	m := carts()
	m.Missing = ""
	w := newWorld(t, realRedis(t), m)
	w.do("HSET", "cart:1", "hat", 1, "cap", 2)
	w.pass()
	w.do("HDEL", "cart:1", "hat")
	w.pass()
	w.edit(carts())
	w.pass()
	w.wantPauses()
	w.rows(allCarts, "1 cap 2")
}

func TestEmptiedRedisDeletesNoEntries(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), bannedSet())
	w.do("SADD", "banned", "a", "b", "c")
	s := w.session()
	w.allPasses(s)
	w.do("FLUSHALL")
	w.do("SADD", "banned", "d")
	w.wantHold(s)
	if !w.load(flush.LoadOptions{}).HoldEnded {
		t.Error("the load has not ended the hold")
	}
	w.allPasses(w.session())
	w.rows(allBanned, "a;b;c;d")
}

func TestConstantsKeepDeletesApart(t *testing.T) {
	t.Parallel()
	listOf := func(name string) flush.Mapping {
		m := bannedSet()
		m.Keys, m.Key = name, []flush.Column{{Name: "list", Type: flush.Text, Constant: &name}}
		return m
	}
	w := newWorld(t, realRedis(t), listOf("ips"), listOf("users"))
	w.do("SADD", "ips", "a", "b")
	w.do("SADD", "users", "b", "c")
	s := w.session()
	w.allPasses(s)
	w.do("SREM", "ips", "b")
	w.allPasses(s)
	w.rows("SELECT list, member FROM banned ORDER BY list, member", "ips a;users b;users c")
	w.wantNoDifference()
	other := bannedSet()
	other.Missing = ""
	w.wantText(flush.CheckMappings([]flush.Mapping{listOf("ips"), other}), "another constant")
}

func TestRemovedElementLosesItsRow(t *testing.T) {
	t.Parallel()
	m := orderLines()
	m.Missing = flush.Delete
	onPlaces(t, []string{"SQLite", "PostgreSQL"}, func(t *testing.T, w *world) {
		for id := range 4 {
			w.do("SET", fmt.Sprint("order:", id), `{"items": [{"sku": "a"}, {"sku": "b"}]}`)
		}
		s := w.session()
		w.allPasses(s)
		w.do("DEL", "order:0")
		w.do("SET", "order:1", `{"items": []}`)
		w.do("SET", "order:2", `{"items": [{"sku": "b"}, {"sku": "c"}]}`)
		w.do("SET", "order:3", `{"items": [{"sku": "a"`)
		if p := w.firstPlan(); p.Delete != 5 {
			t.Errorf("the plan is %+v", p)
		}
		w.allPasses(s)
		w.rows("SELECT id, sku FROM line ORDER BY id, sku", "2 b;2 c;3 a;3 b")
	}, m)
}

// A delete that the database refuses is parked by its entry, and costs no other row.
func TestRefusedDeleteOfEntryIsParked(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), bannedSet())
	w.execAll("CREATE TRIGGER kept BEFORE DELETE ON banned WHEN old.member = 'a' BEGIN SELECT RAISE(ABORT, 'not that one'); END")
	w.do("SADD", "banned", "a", "b", "c")
	s := w.session()
	w.allPasses(s)
	w.do("SREM", "banned", "a", "b")
	w.allPasses(s)
	w.rows(allBanned, "a;c")
	w.wantText(w.parkedEntries()["a="].Reason, "not that one")
	w.execAll("DROP TRIGGER kept")
	w.retryEntries()
	w.allPasses(s)
	w.rows(allBanned, "c")
	w.status(0, 0)
}

func TestDeletesOfEntriesNeedTheirOwner(t *testing.T) {
	for want, edit := range map[string]func(m *flush.Mapping){
		"add the part {owner} to key": func(m *flush.Mapping) { m.Key = m.Key[:1] },
		"needs a row for each entry":  func(m *flush.Mapping) { m.Key = m.Key[1:] },
		"never deletes rows":          func(m *flush.Mapping) { m.Take = true },
		"only with missing: delete":   func(m *flush.Mapping) { m.Missing, m.ScanDeletes = "", 0.1 },
	} {
		m := carts()
		edit(&m)
		(&world{t: t}).wantText(m.Check(), want)
	}
}

// A migration that locks the table holds up neither the other mappings, nor the deletes for longer than it takes.
func TestDeletesOfEntriesWaitForLockedTable(t *testing.T) {
	t.Parallel()
	onPlaces(t, []string{"PostgreSQL"}, func(t *testing.T, w *world) {
		w.do("SADD", "banned", "a", "b")
		w.work()
		w.awaitRows(allBanned, "a;b")
		migration := w.hold("LOCK TABLE banned")
		w.do("SREM", "banned", "a")
		w.awaitStatus("the key waits", func(s flush.Status) bool { return s.Waiting > 0 })
		w.set("player:1", "name", "Ann")
		w.awaitRows("SELECT name FROM player", "Ann")
		w.succeeds(migration.Commit())
		w.awaitRows(allBanned, "b")
	}, bannedSet(), players())
}

// Of two mappings that share a hash, only the one with missing: delete loses rows, also when the key goes.
func TestDeletesOfEntriesInSharedKey(t *testing.T) {
	t.Parallel()
	notes := carts()
	notes.Table, notes.Missing, notes.Each = "note", "", &flush.Each{Name: "note_{sku}"}
	w := newWorld(t, realRedis(t), notes, carts())
	w.do("HSET", "cart:1", "hat", 1, "cap", 2, "note_hat", 3)
	w.do("HSET", "cart:2", "hat", 4, "note_hat", 5)
	s := w.session()
	w.allPasses(s)
	w.do("HDEL", "cart:1", "hat", "note_hat")
	w.do("DEL", "cart:2")
	w.allPasses(s)
	w.rows(allCarts, "1 cap 2")
	w.rows("SELECT count(*) FROM note", "2")
}

func TestRepairDeletesRowsOfEntries(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), carts())
	w.do("HSET", "cart:1", "hat", 1, "cap", 2)
	s := w.session()
	w.allPasses(s)
	w.execAll("INSERT INTO cart (owner, sku, n) VALUES (1, 'left', 1), (2, 'no key', 1)")
	w.verify(flush.VerifyOptions{Repair: true, Deletes: 0.5})
	w.allPasses(s)
	w.rows(allCarts, "1 cap 2;1 hat 1")
}

func shapesOnCluster(t *testing.T, c *cluster) {
	w := newWorld(t, c.rdb, carts(), forms())
	for id := range 20 {
		w.do("HSET", fmt.Sprint("cart:", id), "hat", 1, "cap", 2)
		w.do("HSET", fmt.Sprint("form:", id), "size", id)
	}
	s := w.session()
	w.allPasses(s)
	for id := range 10 {
		w.do("HDEL", fmt.Sprint("cart:", id), "hat")
	}
	w.do("DEL", "cart:19")
	w.allPasses(s)
	w.rows("SELECT count(*) FROM cart", "28")
	w.rows(`SELECT count(*) FROM form WHERE answers = '{"size":"' || id || '"}'`, "20")
	w.wantNoDifference()
}

func TestFirstPassCountsKeysThatDoNotExist(t *testing.T) {
	t.Parallel()
	for name, announce := range map[string]func(w *world){
		"listed":         func(w *world) { w.do("SADD", "dirty", 1, 2) },
		"in transaction": func(w *world) { w.do("SADD", w.keys().Changed, "cart:1", "cart:2") },
		"marked":         func(w *world) { w.do("ZADD", w.keys().Dirty, 1, "cart:1", 2, "cart:2") },
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			m := carts()
			m.Follow, m.Changed = false, "dirty"
			w := newWorld(t, realRedis(t), m)
			w.execAll("INSERT INTO cart (owner, sku, n) VALUES (1, 'a', 1), (2, 'a', 1)")
			announce(w)
			for range 2 { // the first pass puts the marks aside
				_, _ = w.session().Pass(t.Context()) // it reports that the members stay in their set
				w.wantPauses("cart*")
			}
			w.rows(allCarts, "1 a 1;2 a 1")
		})
	}
}

func TestFirstPassCountsOnlyRowsOfItsConstants(t *testing.T) {
	t.Parallel()
	m, list := bannedSet(), "ips"
	m.Key = []flush.Column{{Name: "list", Type: flush.Text, Constant: &list}}
	w := newWorld(t, realRedis(t), m)
	w.execAll("INSERT INTO banned (list, member) VALUES ('ips', 'a'), ('users', 'b'), ('users', 'c')")
	w.pass()
	w.wantPauses("banned*")
	w.rows(allBanned, "a;b;c")
}

func TestMappingThatReturnsHasFirstPassAgain(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), bannedSet())
	w.do("SADD", "banned", "a", "b")
	w.pass()
	w.do("RENAME", "banned", "banned:v2")
	renamed := bannedSet()
	renamed.Keys = "banned:v2"
	w.edit(renamed)
	w.pass()
	w.wantPauses()
	w.edit(bannedSet())
	for range 2 {
		w.pass()
		w.wantPauses("banned*")
	}
	w.rows(allBanned, "a;b")
}

func TestEntryThatHidesItsRowStopsDeletes(t *testing.T) {
	t.Parallel()
	ids, notes := bannedSet(), carts()
	ids.Columns = columnsOf("member int64")
	notes.Table, notes.Missing, notes.Each = "note", "", &flush.Each{Name: "note_{sku}"}
	w := newWorld(t, realRedis(t), ids, notes, carts())
	w.do("SADD", "banned", 1, 2, 3)
	w.do("HSET", "cart:1", "hat", 1)
	s := w.session()
	w.allPasses(s)
	w.do("DEL", "banned", "cart:1")
	w.do("SADD", "banned", "i:1;", "__empty__", 2)
	w.do("HSET", "cart:1", `s:3:"hat";`, 1)
	w.allPasses(s)
	w.rows(allBanned, "1;2;3")
	w.rows(allCarts, "1 hat 1")
	_, err := w.engine(w.conn, nil).DropParked(t.Context(), w.allParked()...)
	w.succeeds(err)
	w.allPasses(s)
	w.parked("banned entry i:1%3B", "from deleting rows")
	w.parked("cart:1 entry s:3:%22hat%22%3B", "from deleting rows")
	w.do("SREM", "banned", "i:1;")
	for _, respelled := range []string{"user:3", "user-3", "user3", "user.3", "3.0"} {
		w.do("SADD", "banned", respelled)
		w.allPasses(s)
		w.rows(allBanned, "1;2;3")
		w.do("SREM", "banned", respelled)
	}
	w.allPasses(s)
	w.rows(allBanned, "2")
	w.status(0, 1)
}

func TestNameThatCanHaveNoRowStopsNoDeletes(t *testing.T) {
	t.Parallel()
	ids := bannedSet()
	ids.Columns = columnsOf("member int64")
	w := newWorld(t, realRedis(t), ids)
	w.do("SADD", "banned", 1, 5, 12)
	s := w.session()
	w.allPasses(s)
	w.do("SADD", "banned", "12.5", "", "__none__", "<b>x y</b>", "99999999999999999999")
	w.do("SREM", "banned", 5, 12)
	w.allPasses(s)
	w.rows(allBanned, "1")
	w.status(0, 5)
}

func TestParkedCollectionComesBackAfterADrop(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), flush.Mapping{
		Keys: "fans:{id}", Source: flush.Sets, Table: "fans", Create: true, Key: columnsOf("id int64"), Columns: columnsOf("member int64"),
	})
	w.change("fans:1", "SADD", "1", "12.5")
	s := w.session()
	w.allPasses(s)
	_, err := w.engine(w.conn, nil).DropParked(t.Context(), w.allParked()...)
	w.succeeds(err)
	w.allPasses(s)
	w.parked("fans:1", "keeps the key from deleting rows")
}

func TestDroppedKeyOfAnotherTypeStaysDropped(t *testing.T) {
	t.Parallel()
	fans := flush.Mapping{Keys: "fans:{id}", Source: flush.Sets, Follow: true, Table: "fans", Create: true, Key: columnsOf("id text"), Columns: columnsOf("member int64")}
	w := newWorld(t, realRedis(t), fans, bannedSet())
	w.do("MSET", "fans:count", 1, "banned", 1)
	s := w.session()
	w.allPasses(s)
	w.status(0, 2)
	_, err := w.engine(w.conn, nil).DropParked(t.Context(), w.allParked()...)
	w.succeeds(err)
	w.allPasses(s)
	w.status(0, 0)
}
