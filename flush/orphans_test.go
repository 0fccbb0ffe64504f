package flush_test

import (
	"fmt"
	"net/url"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func lateEvents() flush.Mapping {
	return flush.Mapping{
		Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true,
		Table: "event", Write: flush.Insert, NoRow: flush.NoRowDrop, Columns: columnsOf("post int64", "n int64"),
	}
}

// createChildren makes the table post with the rows 1 and 2, and tables that refer to it. Like Django, it defers the
// foreign keys if the database can.
func (w *world) createChildren(tables ...string) {
	w.t.Helper()
	deferred := " DEFERRABLE INITIALLY DEFERRED"
	if w.place.IsMySQL() {
		deferred = ""
	}
	w.execAll("CREATE TABLE post (id bigint PRIMARY KEY)", "INSERT INTO post VALUES (1), (2)")
	for _, table := range tables {
		w.execAll("CREATE TABLE " + table + ", FOREIGN KEY (post) REFERENCES post (id)" + deferred + ")")
	}
}

// awaitDropped accepts more, because a key that a scan marks again is dropped again.
func (w *world) awaitDropped(want int) {
	w.t.Helper()
	w.awaitStatus(fmt.Sprint(want, " entries are dropped, and none waits"), func(s flush.Status) bool {
		return len(s.Members) > 0 && s.Members[0].Total.Dropped >= want && s.Dirty+s.Waiting+s.Busy == 0
	})
}

// A burst of orphans takes a few transactions, and its good rows need not wait for the retries.
func TestOrphansDoNotHoldUpAQueue(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.createChildren("event (post bigint, n bigint")
		w.pipeline(func(p redis.Pipeliner) {
			for i := range 3000 {
				p.RPush(t.Context(), "events", fmt.Sprintf(`{"post":%d,"n":1}`, 100+i))
			}
			p.RPush(t.Context(), "events", `{"post":1,"n":2}`, `{"n":3}`)
		})
		transactions := 0
		s := w.begin(w.engine(w.conn, func(cfg *flush.Config) { cfg.Trace.Transaction = func(flush.TransactionTrace) { transactions++ } }))
		w.passOf(s)
		w.rows("SELECT post, n FROM event ORDER BY n", "1 2;- 3")
		if status := w.readStatus(); transactions > 1000 || status.Parked > 0 {
			t.Errorf("%d transactions have parked %d entries", transactions, status.Parked)
		}
		if w.place.Kind != sqlfence.SQLite && testing.Short() {
			return
		}
		w.execAll("INSERT INTO post VALUES (100)")
		w.runWorker("next", w.sink, nil)
		w.awaitDropped(2999)
		if dropped := w.readStatus().Members[0].Total.Dropped; dropped != 2999 {
			t.Errorf("the worker has counted %d dropped entries", dropped)
		}
		w.rows("SELECT post, n FROM event ORDER BY n", "100 1;1 2;- 3")
		w.rows("SELECT count(*) FROM lockkeeper_parked", "0")
	}, lateEvents())
}

// No lookup can tell whether an earlier row of the same transaction is the parent.
func TestOrphansInTheirOwnTable(t *testing.T) {
	t.Parallel()
	replies := lateEvents()
	replies.Columns = columnsOf("id int64", "parent int64")
	onDatabases(t, func(t *testing.T, w *world) {
		deferred := map[bool]string{true: " DEFERRABLE INITIALLY DEFERRED"}[w.place.Kind == sqlfence.Postgres]
		w.execAll("CREATE TABLE event (id bigint PRIMARY KEY, parent bigint, FOREIGN KEY (parent) REFERENCES event (id)"+deferred+")", "INSERT INTO event VALUES (0, NULL)")
		w.pipeline(func(p redis.Pipeliner) {
			for i := range 300 {
				p.RPush(t.Context(), "events", fmt.Sprintf(`{"id":%d,"parent":%d}`, 1000+i, 5000+i%100))
			}
			p.RPush(t.Context(), "events", `{"id":1,"parent":0}`)
		})
		transactions := 0
		w.passOf(w.begin(w.engine(w.conn, func(cfg *flush.Config) { cfg.Trace.Transaction = func(flush.TransactionTrace) { transactions++ } })))
		w.rows("SELECT id FROM event ORDER BY id", "0;1")
		if transactions > 300 {
			t.Errorf("the worker has needed %d transactions", transactions)
		}
	}, replies)
}

func TestEachKindOfMappingDropsOrphans(t *testing.T) {
	t.Parallel()
	id, post := columnsOf("id int64"), columnsOf("post int64")
	mappings := []flush.Mapping{
		{Keys: "whole:{id}", Follow: true, Table: "whole", Key: id, Columns: post},
		{Keys: "saved:{id}", Source: flush.Sets, Follow: true, Table: "saved", Key: id, Columns: columnsOf("post int64 member")},
		{Keys: "fields", Each: &flush.Each{Name: "{id}"}, Table: "fields", Key: id, Columns: post},
		{Keys: "log:{id}", Source: flush.Streams, Follow: true, Table: "log", Key: id, Columns: append(columnsOf("entry text id"), post...)},
		{Keys: "views:{post}", Source: flush.Strings, Take: true, Table: "views", Key: post, Columns: []flush.Column{{Name: "n", Type: flush.Int64, Merge: flush.Add}}},
		{Keys: "latest", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Table: "latest", Key: id, Columns: post},
		{Keys: "carts", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON, Path: "items"}, Take: true, Table: "cart", Write: flush.Insert, Columns: post},
		{Keys: "reply:{id}", Follow: true, Table: "reply", Key: id, Columns: columnsOf("parent int64")},
	}
	for i := range mappings {
		mappings[i].NoRow = flush.NoRowDrop
	}
	places := storetest.Kinds
	if testing.Short() {
		places = []string{"SQLite"}
	}
	onPlaces(t, places, func(t *testing.T, w *world) {
		w.createChildren("whole (id bigint PRIMARY KEY, post bigint", "saved (id bigint, post bigint, PRIMARY KEY (id, post)",
			"fields (id bigint PRIMARY KEY, post bigint", "log (id bigint, entry varchar(40), post bigint, PRIMARY KEY (id, entry)",
			"views (post bigint PRIMARY KEY, n bigint", "latest (id bigint PRIMARY KEY, post bigint", "cart (post bigint")
		w.execAll("CREATE TABLE reply (id bigint PRIMARY KEY, parent bigint, FOREIGN KEY (parent) REFERENCES reply (id))")
		for i, post := range []int{9, 1} {
			w.do("HSET", fmt.Sprint("whole:", i), "post", post)
			w.do("SADD", "saved:1", post)
			w.do("HSET", "fields", i, post)
			w.do("XADD", "log:1", "*", "post", post)
			w.do("INCR", fmt.Sprint("views:", post))
			w.do("RPUSH", "latest", fmt.Sprintf(`{"id":1,"post":%d}`, post))
			w.do("HSET", fmt.Sprint("reply:", i), "parent", post)
		}
		w.do("RPUSH", "carts", `{"items":[{"post":9},{"post":1}]}`)
		w.runWorker("a", w.sink, nil)
		w.awaitDropped(len(mappings) - 1) // in a transaction of their own, the second entry of latest replaces the first
		for _, m := range mappings {
			w.rows("SELECT "+map[bool]string{false: "post", true: "parent"}[m.Table == "reply"]+" FROM "+m.Table, "1")
		}
		w.status(0, 0)
	}, mappings...)
}

// A mapping whose entries all lack their parents has probably got a wrong field. One whose parents only wait has not.
func TestOrphansInDoubtAreKept(t *testing.T) {
	t.Parallel()
	other := lateEvents()
	other.Keys, other.Table = "others", "other"
	posts := flush.Mapping{Keys: "posts", Source: flush.Sets, Table: "post", Columns: columnsOf("id int64 member")}
	w := newWorld(t, realRedis(t), posts, lateEvents(), other)
	w.createChildren("event (post bigint, n bigint")
	w.execAll("CREATE TABLE gone (id bigint PRIMARY KEY)", "CREATE TABLE other (post bigint REFERENCES gone, n bigint)")
	w.succeeds(w.engine(w.conn, nil).Pause(t.Context(), flush.Pause{Table: "post"}))
	w.do("SADD", "posts", 7)
	w.do("RPUSH", "events", `{"post":7,"n":1}`)
	for range 25 {
		w.do("RPUSH", "others", `{"post":7,"n":1}`)
	}
	w.runWorker("a", w.sink, nil)
	w.awaitStatus("the entries beyond the first 20 are parked", func(s flush.Status) bool { return s.Parked == 5 })
	if reason := w.allParked()[0].Reason; !strings.Contains(reason, "has never written a row") {
		t.Errorf("the reason is %q", reason)
	}
	w.resume("post")
	w.awaitRows("SELECT post, n FROM event", "7 1")
}

// The tenant of a shared server may read neither the list of its databases nor the parents of its rows.
func TestOrphansWithFewRights(t *testing.T) {
	t.Parallel()
	onPlaces(t, []string{"PostgreSQL"}, func(t *testing.T, w *world) {
		w.createChildren("event (post bigint, n bigint")
		u, err := url.Parse(w.place.URL)
		w.succeeds(err)
		role := "tenant_" + u.Path[1:]
		w.execAll("CREATE ROLE "+role+" LOGIN", "REVOKE SELECT ON pg_database FROM PUBLIC", "GRANT ALL ON event, lockkeeper_fence, lockkeeper_taken, lockkeeper_parked TO "+role)
		u.User = url.User(role)
		place := w.place
		place.URL = u.String()
		w.sink = w.newSink(place.Open(t))
		w.do("RPUSH", "events", `{"post":7,"n":1}`, `{"post":7,"n":2}`, `{"post":1,"n":3}`, `{"post":8,"n":4}`)
		w.pass()
		w.rows("SELECT post, n FROM event", "1 3")
		if s := w.readStatus(); s.Busy != 3 || s.Parked != 0 {
			t.Errorf("%d entries wait, and %d are parked", s.Busy, s.Parked)
		}
	}, lateEvents())
}

// Each parent is only late. The entry for the table other is a real orphan, whose drop shows that the attempts are over.
func TestLateParentsLoseNoEntry(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	posts := flush.Mapping{Keys: "post:{id}", Scan: time.Hour, Table: "post", Key: columnsOf("id int64"), Columns: columnsOf("likes int64")}
	for name, delay := range map[string]func(w *world) (end func()){
		"a long transaction": func(w *world) func() {
			tx := w.hold("INSERT INTO post VALUES (7, 1)")
			return func() { w.succeeds(tx.Commit()) }
		},
		"another job": func(w *world) func() {
			other := w.renamed("posts").withMappings(flush.Mapping{Keys: "posts", Source: flush.Sets, Table: "post", Columns: columnsOf("id int64 member")})
			other.pass()
			return func() { w.do("SADD", "posts", 7); other.pass() }
		},
		"the scan of another job": func(w *world) func() {
			other := w.renamed("posts").withMappings(flush.Mapping{Keys: "posts", Source: flush.Sets, Scan: time.Hour, Table: "post", Columns: columnsOf("id int64 member")})
			other.runWorker("b", other.sink, nil)
			other.awaitScans()
			return func() { w.do("SADD", "posts", 7); other.awaitScans() }
		},
		"the next scan": func(w *world) func() {
			w.do("HSET", "post:7", "likes", 1)
			return func() {}
		},
		"a parked key": func(w *world) func() {
			w.do("HSET", "post:7", "likes", "many")
			return func() {
				w.await("the entry is parked too", func() bool { return len(w.allParked()) == 2 })
				w.do("HSET", "post:7", "likes", 1)
				w.retry(w.allParked()...)
			}
		},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			witness := lateEvents()
			witness.Keys, witness.Table = "others", "other"
			w := newWorldOn(t, storetest.NewPlace(t, "PostgreSQL"), realRedis(t), posts, lateEvents(), witness)
			w.createChildren("event (post bigint, n bigint")
			w.execAll("ALTER TABLE post ADD likes bigint", "CREATE TABLE gone (id bigint PRIMARY KEY)", "CREATE TABLE other (post bigint REFERENCES gone, n bigint)")
			w.runWorker("a", w.sink, nil)
			w.awaitScans()
			end := delay(w)
			w.do("RPUSH", "events", `{"post":7,"n":1}`)
			w.awaitStatus("the entry is taken", func(flush.Status) bool { return w.do("LLEN", "events") == int64(0) })
			w.do("RPUSH", "others", `{"post":9,"n":1}`)
			w.awaitStatus("the real orphan is dropped", func(s flush.Status) bool { return s.Members[0].Total.Dropped > 0 })
			end()
			w.awaitRows("SELECT post FROM event", "7")
		})
	}
}

// Neither a default without its parent nor the change of a row that exists is a late event.
func TestOtherRefusalsAreNoOrphans(t *testing.T) {
	t.Parallel()
	latest := lateEvents()
	latest.Keys, latest.Table, latest.Write, latest.Key, latest.Columns = "latest", "latest", "", columnsOf("id int64"), columnsOf("post int64")
	onDatabases(t, func(t *testing.T, w *world) {
		w.createChildren("event (post bigint, n bigint, tenant bigint DEFAULT 0, FOREIGN KEY (tenant) REFERENCES post (id)", "latest (id bigint PRIMARY KEY, post bigint")
		w.execAll("INSERT INTO latest VALUES (1, 1)")
		w.do("RPUSH", "events", `{"post":1,"n":1}`)
		w.do("RPUSH", "latest", `{"id":1,"post":7}`)
		w.pass()
		w.status(0, 2)
	}, lateEvents(), latest)
}

// A plain SELECT does not see the parent. One with READ UNCOMMITTED does: https://mariadb.com/kb/en/set-transaction/
func TestUncommittedParentBesideAnOrphan(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that wait for all attempts")
	onPlaces(t, []string{"MariaDB"}, func(t *testing.T, w *world) {
		w.createChildren("event (post bigint, n bigint")
		tx := w.hold("INSERT INTO post VALUES (7)")
		w.do("RPUSH", "events", `{"post":9,"n":1}`, `{"post":7,"n":2}`)
		w.runWorker("a", w.sink, nil)
		w.awaitStatus("the real orphan is dropped", func(s flush.Status) bool { return len(s.Members) > 0 && s.Members[0].Total.Dropped > 0 })
		w.succeeds(tx.Commit())
		w.awaitRows("SELECT post, n FROM event", "7 2")
	}, lateEvents())
}
