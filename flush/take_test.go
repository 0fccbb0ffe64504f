package flush_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"testing"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// viewCounts adds the fields of one hash to a column of existing rows.
func viewCounts() flush.Mapping {
	return flush.Mapping{
		Keys: "views", Each: &flush.Each{Name: "post_{id}"}, Take: true, Table: "post", Write: flush.Update,
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}},
	}
}

// viewKeys is viewCounts with a string for each row.
func viewKeys() flush.Mapping {
	m := viewCounts()
	m.Keys, m.Source, m.Each = "views:{day}:{id}", flush.Strings, nil
	return m
}

// logQueue appends the elements of a list to a table with an automatic id.
func logQueue() flush.Mapping {
	return flush.Mapping{Keys: "log", Source: flush.Lists, Take: true, Table: "log", Create: true, Columns: []flush.Column{{Name: "line", Type: flush.Text}}}
}

const (
	allViews = "SELECT views FROM post ORDER BY id"
	allLines = "SELECT line FROM log ORDER BY id"
)

func (w *world) createPosts() *world {
	w.t.Helper()
	storetest.Exec(w.t, w.db, "CREATE TABLE post (id bigint PRIMARY KEY, title text NOT NULL, views bigint NOT NULL CHECK (views < 1000000), likes bigint)")
	storetest.Exec(w.t, w.db, "INSERT INTO post VALUES (1, 'a', 100, 0), (2, 'b', 200, 0), (3, 'c', 300, 0)")
	return w
}

// parkedEntries returns the parked entries by their fields and values.
func (w *world) parkedEntries() map[string]flush.Parked {
	w.t.Helper()
	found := make(map[string]flush.Parked)
	w.succeeds(w.engine(w.conn, nil).EachParked(w.t.Context(), func(p flush.Parked) bool {
		found[p.Field+"="+p.Value] = p
		return true
	}))
	return found
}

func (w *world) succeeds(err error) {
	w.t.Helper()
	if err != nil {
		w.t.Fatal(err)
	}
}

func (w *world) retryEntries() {
	w.t.Helper()
	for _, p := range w.parkedEntries() {
		_, err := w.engine(w.conn, nil).RetryParked(w.t.Context(), p)
		w.succeeds(err)
	}
}

// failAtGuard makes a pass fail before its n-th transaction if 2n-1 is given, and after that has committed if 2n is.
func (w *world) failAtGuard(s *flush.Session, call int) (hasFailed bool) {
	w.t.Helper()
	lost := errors.New("the connection is lost")
	w.sink.Guard(func() error {
		call--
		if call <= 0 { // not only once: on a busy machine, the worker's periodic check may come first
			return lost
		}
		return nil
	})
	defer w.sink.Guard(nil)
	_, err := s.Pass(w.t.Context())
	if !errors.Is(err, lost) {
		w.succeeds(err)
	}
	return err != nil
}

func TestTakeParksAndRetries(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.createPosts().do("HSET", "views", "post_1", 5, "post_2", "many", "post_3", 999999, "post_4", 7, "total", 1, "post_x", 2, "post_1e0", 3)
		s := w.session()
		w.want(w.passOf(s), flush.Stats{Keys: 1, Upserts: 1, Taken: 1, Parked: 3})
		w.rows(allViews, "105;200;300")
		w.wantReply("map[post_1e0:3 post_x:2 total:1]", "HGETALL", "views")
		entry := w.parkedEntries()["post_4=7"]
		w.parked(entry.Name(), "no row with id = 4")

		w.do("DEL", w.keys().Parked) // the database has the entries
		s = w.session()
		w.passOf(s)
		_, err := w.engine(w.conn, nil).DropParked(t.Context(), w.parkedEntries()["post_2=many"])
		w.succeeds(err)
		storetest.Exec(t, w.db, "INSERT INTO post VALUES (4, 'd', 400, 0)")
		w.retryEntries()
		w.failAtGuard(s, 4)
		w.passOf(s)
		w.rows(allViews, "105;200;300;407")
		w.status(0, 1)

		storetest.Exec(t, w.db, "UPDATE post SET views = 0 WHERE id = 3")
		w.retryEntries()
		w.passOf(s)
		w.pass()
		w.rows(allViews, "105;200;999999;407")
		w.rows("SELECT count(*) FROM lockkeeper_parked", "0")
		w.status(0, 0)
	}, viewCounts())
}

// TestTakeSurvivesEachTransaction: a pass fails before and after each transaction, also in the middle of a parcel
// with a refused row. The same term goes on, or a new one.
func TestTakeSurvivesEachTransaction(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	eachWorld(t, func(t *testing.T, w *world) {
		w.createPosts().cfg.Batch = 4
		s, rounds := w.session(), 0
		for hasFailed := true; hasFailed; rounds++ {
			w.do("HSET", "views", "post_1", 1, "post_2", 999999, "post_3", 1)
			w.do("RPUSH", "log", "a", "b", "c", "d", "e")
			if hasFailed = w.failAtGuard(s, 1+rounds/2); rounds%2 == 1 {
				s = w.session()
			}
			w.passOf(s)
		}
		w.rows(allViews, fmt.Sprintf("%d;200;%d", 100+rounds, 300+rounds))
		w.rows(allLines, strings.TrimSuffix(strings.Repeat("a;b;c;d;e;", rounds), ";"))
		w.status(0, 1)
		w.rows("SELECT count(*) FROM lockkeeper_parked", "1")
		sum := w.parkedEntries()[fmt.Sprint("post_2=", rounds*999999)]
		w.parked(sum.Name(), "the database refuses it")
		w.wantReply("[ids]", "HKEYS", parcelsKey)
	}, viewCounts(), logQueue())
}

// TestSmallerBatchSplitsAParcel: an operator can get past a parcel whose transaction takes too long.
func TestSmallerBatchSplitsAParcel(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), logQueue())
	w.do("RPUSH", "log", 1, 2, 3, 4, 5)
	w.failAtGuard(w.session(), 1)
	w.cfg.Batch = 2
	w.failAtGuard(w.session(), 3)
	w.rows(allLines, "1;2")
	w.pass()
	w.rows(allLines, "1;2;3;4;5")
}

const parcelsKey = "lockkeeper:flush:{players}:parcels"

func TestTakeOfEachType(t *testing.T) {
	t.Parallel()
	scores, members, hashes, likes, stack := viewCounts(), viewCounts(), viewCounts(), viewCounts(), logQueue()
	scores.Keys, scores.Source = "scores", flush.SortedSets
	members.Keys, members.Source, members.Each = "hits:{n}", flush.Sets, &flush.Each{Name: "{id}::{views}"}
	hashes.Keys, hashes.Each = "stats:{n}", nil
	hashes.Columns = append(hashes.Columns, flush.Column{Name: "title", Type: flush.Text})
	likes.Each, likes.Columns[0].Name, likes.NoRow = &flush.Each{Name: "like_{id}"}, "likes", flush.NoRowDrop
	stack.Each = &flush.Each{Oldest: flush.Right}
	eachRedis(t, func(t *testing.T, w *world) {
		w.createPosts().cfg.Batch = 3
		w.do("HSET", "views", "post_1", 1, "like_1", 9, "like_8", 9)
		w.do("MSET", "views:mon:1", 2, "views:tue:1", 4, "views:tue:all", 6)
		w.do("SADD", "views:wed:1", 1)
		w.do("ZADD", "scores", 8, "post_1", -1, "post_2", 1, "other")
		w.do("SADD", "hits:a", "3::1", "3::2", "3")
		w.do("HSET", "stats:a", "id", 2, "views", 10)
		w.do("HSET", "stats:b", "id", 3, "title", "new", "agent", "x")
		w.do("LPUSH", "log", 1, 2, 3, 4, 5, "", 7)
		w.pass()
		w.pass()
		w.rows("SELECT title, views, likes FROM post ORDER BY id", "a 115 9;b 209 0;new 303 0")
		w.rows(allLines, "1;2;3;4;5;;7")
		w.wantReply("0", "EXISTS", "views", "views:mon:1", "views:tue:1", "stats:a", "log")
		w.wantReply("6", "GET", "views:tue:all")
		w.wantReply("[other]", "ZRANGE", "scores", 0, -1)
		w.wantReply("[3]", "SMEMBERS", "hits:a")
		w.wantReply("map[agent:x id:3]", "HGETALL", "stats:b")
		w.parked("views:wed:1", "the key is a set, not a string")
		w.status(0, 1)
	}, viewCounts(), likes, viewKeys(), scores, members, hashes, stack)
}

func TestTakeHoldsAfterARestore(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(w *world) (restore func()){
		"Redis": func(w *world) func() {
			old := w.do("DUMP", parcelsKey)
			return func() { w.do("RESTORE", parcelsKey, 0, old, "REPLACE") }
		},
		"database": func(w *world) func() {
			old := storetest.One[string](w.t, w.db, "SELECT position FROM lockkeeper_taken")
			return func() { storetest.Exec(w.t, w.db, "UPDATE lockkeeper_taken SET position = ?", old) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, realRedis(t), logQueue(), players())
			for round := range 2 { // accepting one restore does not accept the next
				w.do("RPUSH", "log", "a")
				w.pass()
				w.do("RPUSH", "log", "b")
				w.failAtGuard(w.session(), 1)
				restore := backUp(w)
				w.do("RPUSH", "log", "c")
				w.pass()
				restore()
				w.do("RPUSH", "log", "d")
				w.set("player:1", "points", fmt.Sprint(round))
				s := w.session()
				if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrRestored) || w.readStatus().Restored.IsZero() {
					t.Fatalf("got %v and %+v, want a hold", err, w.readStatus())
				}
				w.wantReply("[d]", "LRANGE", "log", 0, -1)
				w.rows("SELECT score FROM player", fmt.Sprint(round))
				w.succeeds(w.engine(w.conn, nil).AcceptRestored(t.Context()))
				w.passOf(s)
			}
			w.rows(allLines, "a;b;c;d;a;b;c;d")
			w.status(0, map[string]int{"Redis": 2}[name]) // b was on its way in the backup
		})
	}
}

func TestTakeGoesOnAfterAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), logQueue())
	w.do("RPUSH", "log", "a")
	w.pass()
	w.do("FLUSHALL")
	w.do("CONFIG", "RESETSTAT") // so it could be a restart
	w.do("RPUSH", "log", "b")
	s := w.session()
	if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrEmptied) {
		t.Fatal(err)
	}
	w.succeeds(w.engine(w.conn, nil).AcceptEmpty(t.Context()))
	w.passOf(s)
	w.rows(allLines, "a;b")
}

// TestTakeWhileATableIsAway: other mappings go on, and the queue keeps its order.
func TestTakeWhileATableIsAway(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.createPosts().cfg.Batch = 2
		s := w.session()
		w.do("RPUSH", "log", 0)
		w.passOf(s)
		storetest.Exec(t, w.db, "ALTER TABLE log RENAME TO away")
		w.do("RPUSH", "log", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		w.passOf(s)
		w.do("HSET", "views", "post_1", 1)
		s = w.session()
		w.passOf(s)
		w.rows(allViews, "101;200;300")
		w.wantReply("[5 6 7 8 9]", "LRANGE", "log", -5, -1) // at most two batches were on their way
		storetest.Exec(t, w.db, "ALTER TABLE away RENAME TO log")
		w.succeeds(w.engine(w.conn, nil).Resume(t.Context(), "log"))
		w.allPasses(s)
		w.rows(allLines, "0;1;2;3;4;5;6;7;8;9")
		w.status(0, 0)
	}, logQueue(), viewCounts())
}

// A parcel that was left behind does not overtake waiting entries that an operator has retried.
func TestRetryKeepsWaitingEntriesFirst(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), logQueue())
	w.do("RPUSH", "log", 0, 1, 2, 3, 4, 5)
	w.failAtGuard(w.session(), 1)
	w.cfg.Batch = 2
	s := w.session()
	storetest.Exec(t, w.db, "ALTER TABLE log RENAME TO away")
	if !w.failAtGuard(s, 3) || !w.failAtGuard(s, 1) || len(w.parkedEntries()) != 2 {
		t.Fatalf("want a part of the parcel parked, and have %v", w.parkedEntries())
	}
	storetest.Exec(t, w.db, "ALTER TABLE away RENAME TO log")
	w.succeeds(w.engine(w.conn, nil).Resume(t.Context(), "log"))
	w.retryEntries()
	w.allPasses(s)
	w.rows(allLines, "0;1;2;3;4;5")
}

func TestNothingIsTakenAfterAMistake(t *testing.T) {
	t.Parallel()
	for reason, spoil := range map[string]func(w *world){
		`no column "line"`: func(w *world) { storetest.Exec(w.t, w.db, "ALTER TABLE log RENAME line TO text") },
		"allkeys-lru": func(w *world) {
			w.do("CONFIG", "SET", "maxmemory", "1gb")
			w.do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		},
		"nowhere": func(w *world) {
			m := &w.cfg.Mappings[0]
			m.SQL, m.Values, m.Columns, m.Create = []string{"INSERT INTO nowhere VALUES (:line)"}, m.Columns, nil, false
		},
		"LTRIM": func(w *world) { w.do("ACL", "SETUSER", "default", "-ltrim") },
	} {
		t.Run(reason, func(t *testing.T) {
			w := newWorld(t, realRedis(t), logQueue())
			w.do("RPUSH", "log", "a")
			spoil(w)
			w.pass()
			if pauses := w.readStatus().Pauses; len(pauses) != 1 || !strings.Contains(pauses[0].Reason, reason) {
				t.Errorf("got the pauses %+v", pauses)
			}
			w.wantReply("[a]", "LRANGE", "log", 0, -1)
			w.wantReply("map[ids:0]", "HGETALL", parcelsKey)
		})
	}
}

func TestTakeWaitsForReplicas(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "replicas")
	primary, replica := redistest.StartReplicated(t)
	w := newWorld(t, client(t, primary.Addr()), logQueue())
	w.do("RPUSH", "log", "a")
	w.do("ACL", "SETUSER", "default", "-wait")
	w.pass()
	w.wantReply("1", "LLEN", "log")
	w.do("ACL", "SETUSER", "default", "+wait")
	w.succeeds(w.engine(w.conn, nil).Resume(t.Context(), "log"))
	w.allPasses(w.session())
	w.rows(allLines, "a")
	if left := replica.Do(t, "LLEN", "log"); left != int64(0) || primary.Commands(t)["wait"] == 0 {
		t.Errorf("the replica has %v entries, and the primary has got %v", left, primary.Commands(t))
	}
}

// Earlier releases take from these servers, so the worker goes on.
func TestTakeWarnsOfEvictionThatItCannotRuleOut(t *testing.T) {
	t.Parallel()
	cache := redistest.Start(t, redistest.Args("--maxmemory", "1gb", "--maxmemory-policy", "allkeys-lru"))
	for policy, addr := range map[string]string{
		"optimistic-volatile": redistest.WithPolicy("optimistic-volatile").Start(t, redistest.Start(t)),
		"allkeys-lru":         redistest.WithoutInfoInScripts().Start(t, cache),
	} {
		w := newWorld(t, client(t, addr), logQueue())
		w.do("RPUSH", "log", "a")
		worker := w.runWorker("a", w.sink, nil)
		w.eventually(allLines, "a")
		worker.awaitLog("turn eviction off\" worker=a job=players policy=" + policy)
	}
}

func TestTakeWaitsWhereScriptsMayNotCallInfo(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	w := newWorld(t, client(t, redistest.WithoutInfoInScripts().Start(t, primary)), logQueue())
	w.do("RPUSH", "log", "a")
	w.allPasses(w.session())
	w.rows(allLines, "a")
	if primary.Commands(t)["wait"] == 0 {
		t.Errorf("the primary has got no WAIT, and the replica has %v entries", replica.Do(t, "LLEN", "log"))
	}
	w.do("ACL", "SETUSER", "default", "-wait") // earlier releases have not needed it on such a server
	w.do("RPUSH", "log", "b")
	w.allPasses(w.session())
	w.rows(allLines, "a;b")
}

func TestWriteFunc(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "events", Source: flush.Lists, Each: &flush.Each{Value: flush.EachJSON}, Take: true, Name: "events",
		Values: []flush.Column{{Name: "n", Type: flush.Int64}}}
	m.Func = func(ctx context.Context, tx *sql.Tx, entries []flush.Entry) error {
		for _, e := range entries {
			n := e.Values["n"].(int64)
			if _, err := tx.ExecContext(ctx, fmt.Sprint("UPDATE post SET views = views + ", n)); err != nil {
				return fmt.Errorf("add: %w", err)
			}
			if n < 0 {
				return errors.New("it is negative")
			}
		}
		return nil
	}
	onDatabases(t, func(t *testing.T, w *world) {
		w.createPosts().do("RPUSH", "events", `{"n":1}`, `{"n":-50}`, `{"n":2}`, `{"n":null}`, `{"n":999999}`, `{"n":4}`)
		w.pass()
		w.rows(allViews, "107;207;307")
		entry := w.parkedEntries()[`={"n":-50}`]
		w.parked(entry.Name(), "it is negative")
		w.status(0, 3)
	}, m)
}

// TestEditsLoseNoParcel: the items of a mapping that is gone are parked, and a mirror of taken keys is paused.
func TestEditsLoseNoParcel(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), viewKeys()).createPosts()
	w.do("SET", "views:mon:1", 5)
	w.failAtGuard(w.session(), 1)
	mirror := viewKeys()
	mirror.Take, mirror.Columns[0].Merge = false, ""
	w.do("SET", "views:mon:1", 2)
	w.do("SADD", w.keys().Changed, "views:mon:1")
	w.passOf(w.begin(w.engine(w.conn, func(c *flush.Config) { c.Mappings = []flush.Mapping{mirror} })))
	w.rows(allViews, "100;200;300")
	w.status(1, 1)
	w.pass()
	w.rows(allViews, "107;200;300")
	w.status(0, 0)
}

func TestEditReplaysNoOldValue(t *testing.T) {
	t.Parallel()
	m := viewCounts()
	m.Columns[0].Merge = ""
	w := newWorld(t, realRedis(t), m).createPosts()
	w.do("HSET", "views", "post_4", 1)
	w.pass()
	storetest.Exec(t, w.db, "INSERT INTO post VALUES (4, 'd', 2, 0)")
	w.cfg.Mappings[0].NoRow = flush.NoRowPark
	w.pass()
	w.rows(allViews, "100;200;300;2")
	w.status(0, 1)
}

func TestMissingRowsPauseOnlyAWrongMapping(t *testing.T) {
	t.Parallel()
	for firstID, pauses := range map[int]int{3: 0, 4: 1} {
		w := newWorld(t, realRedis(t), viewCounts()).createPosts()
		w.do("EVAL", "for i = tonumber(ARGV[1]), 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0, firstID)
		w.pass()
		if s := w.readStatus(); s.Parked != 30 || len(s.Pauses) != pauses {
			t.Errorf("from the id %d on: got %+v", firstID, s)
		}
	}
}

func TestFoundRowOutlastsTheWorkerUntilAnEdit(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), viewCounts()).createPosts()
	w.do("HSET", "views", "post_1", 1)
	w.pass()
	for pauses := range 2 {
		w.do("EVAL", "for i = 4, 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0)
		w.pass() // of a new engine
		if s := w.readStatus(); len(s.Pauses) != pauses {
			t.Errorf("after %d edits: got the pauses %+v", pauses, s.Pauses)
		}
		w.cfg.Mappings[0].NoRow = flush.NoRowPark
		storetest.Exec(t, w.db, "DELETE FROM lockkeeper_parked") // an increment of a parked entry says nothing new
	}
}

func TestNewRowLacksAFieldThatIsNotNull(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "post:{id}", Take: true, Table: "post", Key: viewCounts().Key,
		Columns: []flush.Column{{Name: "title", Type: flush.Text}, {Name: "views", Type: flush.Int64}}}
	onPlaces(t, []string{"MariaDB"}, func(t *testing.T, w *world) {
		w.createPosts().do("HSET", "post:4", "views", 5)
		w.pass()
		w.wantText(w.parkedEntries(), `field "title": it is missing, and the column is NOT NULL`)
	}, m)
}

// takenByAWorker: a worker needs no marks, and AwaitScans returns when all is written.
func takenByAWorker(t *testing.T, rdb redis.UniversalClient) {
	w := newWorld(t, rdb, viewCounts(), viewKeys(), logQueue()).createPosts()
	fill := func() {
		_, err := rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for i := range 600 {
				p.Incr(t.Context(), fmt.Sprintf("views:%d:1", i))
				p.HIncrBy(t.Context(), "views", "post_2", 1)
				p.RPush(t.Context(), "log", strings.Repeat("x", i))
			}
			return nil
		})
		w.succeeds(err)
	}
	fill()
	w.failAtGuard(w.session(), 1)
	e := w.engine(w.conn, func(c *flush.Config) { c.Interval = time.Hour })
	if err := e.AwaitScans(t.Context()); !errors.Is(err, flush.ErrScanFailed) {
		t.Errorf("without a worker: %v", err)
	}
	locks, err := lockkeeper.New(w.conn, lockkeeper.Config{TTL: time.Hour})
	w.succeeds(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- errors.Join(e.Run(ctx, locks), locks.Close(t.Context())) }()
	defer func() { stop(); <-ended }()
	w.awaitStatus("each mapping is scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 3 })
	fill()
	w.succeeds(e.AwaitScans(t.Context()))
	w.rows(allViews, "1300;1400;300")
	w.rows("SELECT count(*) FROM log WHERE length(line) = (id - 1) % 600", "1200")

	storetest.Exec(t, w.db, "DELETE FROM lockkeeper_taken") // the database of an idle job is restored
	if err := e.AwaitScans(t.Context()); !errors.Is(err, flush.ErrRestored) {
		t.Errorf("after a restore: %v", err)
	}
}

// TestStaleParcelIsFenced: a worker whose parcel the next one has written learns that its term is over.
func TestStaleParcelIsFenced(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), viewCounts()).createPosts()
	w.do("HSET", "views", "post_1", 5)
	stale := w.begin(w.engine(w.conn, func(c *flush.Config) {
		c.Trace.Read = func(marks int) {
			if marks == 0 { // the batch after that of the mark has the parcel
				w.pass()
			}
		}
	}))
	_, err := stale.Pass(t.Context())
	wantStale(t, err, "is claimed with fence")
	w.rows(allViews, "105;200;300")
}

func TestTakenByAWorker(t *testing.T) {
	t.Parallel()
	takenByAWorker(t, realRedis(t))
}

// TestEachInPages: a large key that stays in Redis is written once, and then only what changes.
func TestEachInPages(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "counts", Each: &flush.Each{Name: "n{id}"}, Table: "counts", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	w := newWorld(t, realRedis(t), m)
	w.do("EVAL", "for i = 1, 2000 do redis.call('HSET', 'counts', 'n' .. i, 1) end", 0)
	w.do("HSET", "counts", "total", 5, "n7", "many")
	s := w.session()
	wantPass := func(upserts, parked int, sum string) {
		t.Helper()
		if got := w.passOf(s); got.Upserts != upserts || got.Parked != parked {
			t.Errorf("the pass did %+v, want %d upserts and %d parked", got, upserts, parked)
		}
		w.rows("SELECT sum(n) FROM counts", sum)
	}
	wantPass(1999, 1, "1999")
	w.parked("counts entry n7", "many")
	w.want(w.passOf(s), flush.Stats{})
	w.do("HSET", "counts", "n7", 1, "n8", 11)
	w.do("HDEL", "counts", "n9") // its row stays
	wantPass(2, 0, "2010")
	w.status(0, 0)

	storetest.Exec(t, w.db, "UPDATE counts SET n = 50 WHERE id = 8") // as after a write without an answer
	w.do("HSET", "counts", "n7", 2)
	wantPass(2, 0, "2011")
	w.do("HSET", "counts", "n7", 1)
	wantPass(1, 0, "2010")

	storetest.Exec(t, w.db, "DELETE FROM counts")
	_, err := w.engine(w.conn, nil).Resync(t.Context(), "counts", nil)
	w.succeeds(err)
	wantPass(1999, 0, "2009")
	w.want(w.pass(), flush.Stats{}) // a new term writes nothing
}

// TestSharedRowsAreNotDeleted: a delete of one key leaves the columns of other mappings.
func TestSharedRowsAreNotDeleted(t *testing.T) {
	t.Parallel()
	names, scores := players(), players()
	names.Columns, scores.Keys, scores.Columns = names.Columns[:1], "score:{id}", scores.Columns[1:]
	w := newWorld(t, realRedis(t), names, scores)
	w.set("player:1", "name", "Ann")
	w.set("score:1", "points", "5")
	w.pass()
	w.remove("score:1")
	w.pass()
	w.rows(allPlayers, "1 Ann 5")
	w.succeeds(w.engine(w.conn, nil).Pause(t.Context(), flush.Pause{Table: "player"}))
	if pauses := w.readStatus().Pauses; len(pauses) != 2 || pauses[1].Table != "player:2" {
		t.Errorf("got the pauses %+v", pauses)
	}
}
