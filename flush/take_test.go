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
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// failAtGuard makes a pass fail before its n-th transaction if 2n-1 is given, and after that has committed if 2n is.
func failAtGuard(w *flushtest.World, s *flush.Session, call int) (hasFailed bool) {
	w.T.Helper()
	lost := errors.New("the connection is lost")
	w.Sink.Guard(func() error {
		call--
		if call <= 0 { // not only once: on a busy machine, the worker's periodic check may come first
			return lost
		}
		return nil
	})
	defer w.Sink.Guard(nil)
	_, err := s.Pass(w.T.Context())
	if !errors.Is(err, lost) {
		w.Must(err)
	}
	return err != nil
}

func TestTakeParksAndRetries(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Do("HSET", "views", "post_1", 5, "post_2", "many", "post_3", 999999, "post_4", 7, "total", 1, "post_x", 2, "post_1e0", 3)
		s := w.NewSession()
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 1, Upserts: 1, Taken: 1, Parked: 3})
		w.WantRows(flushtest.SelectViews, "105;200;300")
		w.WantReply("map[post_1e0:3 post_x:2 total:1]", "HGETALL", "views")
		entry := w.ParkedEntries()["post_4=7"]
		w.WantParked(entry.Name(), "no row with id = 4")

		w.Do("DEL", w.Keys().Parked) // the database has the entries
		s = w.NewSession()
		w.PassOf(s)
		_, err := w.NewEngine(w.Conn, nil).DropParked(t.Context(), w.ParkedEntries()["post_2=many"])
		w.Must(err)
		storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 400, 0)")
		w.RetryEntries()
		failAtGuard(w, s, 4)
		w.PassOf(s)
		w.WantRows(flushtest.SelectViews, "105;200;300;407")
		w.WantDirtyAndParked(0, 1)

		storetest.Exec(t, w.DB, "UPDATE post SET views = 0 WHERE id = 3")
		w.RetryEntries()
		w.PassOf(s)
		w.Pass()
		w.WantRows(flushtest.SelectViews, "105;200;999999;407")
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "0")
		w.WantDirtyAndParked(0, 0)
	}, flushtest.ViewCounts())
}

// TestTakeSurvivesEachTransaction: a pass fails before and after each transaction, also in the middle of a parcel
// with a refused row. The same term goes on, or a new one.
func TestTakeSurvivesEachTransaction(t *testing.T) {
	testcost.Bulk(t)
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Config.Batch = 4
		s, rounds := w.NewSession(), 0
		for hasFailed := true; hasFailed; rounds++ {
			w.Do("HSET", "views", "post_1", 1, "post_2", 999999, "post_3", 1)
			w.Do("RPUSH", "log", "a", "b", "c", "d", "e")
			if hasFailed = failAtGuard(w, s, 1+rounds/2); rounds%2 == 1 {
				s = w.NewSession()
			}
			w.PassOf(s)
		}
		w.WantRows(flushtest.SelectViews, fmt.Sprintf("%d;200;%d", 100+rounds, 300+rounds))
		w.WantRows(flushtest.SelectLines, strings.TrimSuffix(strings.Repeat("a;b;c;d;e;", rounds), ";"))
		w.WantDirtyAndParked(0, 1)
		w.WantRows("SELECT count(*) FROM lockkeeper_parked", "1")
		sum := w.ParkedEntries()[fmt.Sprint("post_2=", rounds*999999)]
		w.WantParked(sum.Name(), "the database refuses it")
		w.WantReply("[ids]", "HKEYS", parcelsKey)
	}, flushtest.ViewCounts(), flushtest.LogQueue())
}

// TestSmallerBatchSplitsAParcel: an operator can get past a parcel whose transaction takes too long.
func TestSmallerBatchSplitsAParcel(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", 1, 2, 3, 4, 5)
	failAtGuard(w, w.NewSession(), 1)
	w.Config.Batch = 2
	failAtGuard(w, w.NewSession(), 3)
	w.WantRows(flushtest.SelectLines, "1;2")
	w.Pass()
	w.WantRows(flushtest.SelectLines, "1;2;3;4;5")
}

const parcelsKey = "lockkeeper:flush:{players}:parcels"

func TestTakeOfEachType(t *testing.T) {
	t.Parallel()
	scores, members, hashes, likes, stack := flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.ViewCounts(), flushtest.LogQueue()
	scores.Keys, scores.Source = "scores", flush.SortedSets
	members.Keys, members.Source, members.Each = "hits:{n}", flush.Sets, &flush.Each{Name: "{id}::{views}"}
	hashes.Keys, hashes.Each = "stats:{n}", nil
	hashes.Columns = append(hashes.Columns, flush.Column{Name: "title", Type: flush.Text})
	likes.Each, likes.Columns[0].Name, likes.NoRow = &flush.Each{Name: "like_{id}"}, "likes", flush.NoRowDrop
	stack.Each = &flush.Each{Oldest: flush.Right}
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Config.Batch = 3
		w.Do("HSET", "views", "post_1", 1, "like_1", 9, "like_8", 9)
		w.Do("MSET", "views:mon:1", 2, "views:tue:1", 4, "views:tue:all", 6)
		w.Do("SADD", "views:wed:1", 1)
		w.Do("ZADD", "scores", 8, "post_1", -1, "post_2", 1, "other")
		w.Do("SADD", "hits:a", "3::1", "3::2", "3")
		w.Do("HSET", "stats:a", "id", 2, "views", 10)
		w.Do("HSET", "stats:b", "id", 3, "title", "new", "agent", "x")
		w.Do("LPUSH", "log", 1, 2, 3, 4, 5, "", 7)
		w.Pass()
		w.Pass()
		w.WantRows("SELECT title, views, likes FROM post ORDER BY id", "a 115 9;b 209 0;new 303 0")
		w.WantRows(flushtest.SelectLines, "1;2;3;4;5;;7")
		w.WantReply("0", "EXISTS", "views", "views:mon:1", "views:tue:1", "stats:a", "log")
		w.WantReply("6", "GET", "views:tue:all")
		w.WantReply("[other]", "ZRANGE", "scores", 0, -1)
		w.WantReply("[3]", "SMEMBERS", "hits:a")
		w.WantReply("map[agent:x id:3]", "HGETALL", "stats:b")
		w.WantParked("views:wed:1", "the key is a set, not a string")
		w.WantDirtyAndParked(0, 1)
	}, flushtest.ViewCounts(), likes, flushtest.ViewKeys(), scores, members, hashes, stack)
}

func TestTakeHoldsAfterARestore(t *testing.T) {
	t.Parallel()
	for name, backUp := range map[string]func(w *flushtest.World) (restore func()){
		"Redis": func(w *flushtest.World) func() {
			old := w.Do("DUMP", parcelsKey)
			return func() { w.Do("RESTORE", parcelsKey, 0, old, "REPLACE") }
		},
		"database": func(w *flushtest.World) func() {
			old := storetest.One[string](w.T, w.DB, "SELECT position FROM lockkeeper_taken")
			return func() { storetest.Exec(w.T, w.DB, "UPDATE lockkeeper_taken SET position = ?", old) }
		},
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue(), flushtest.Players())
			for round := range 2 { // accepting one restore does not accept the next
				w.Do("RPUSH", "log", "a")
				w.Pass()
				w.Do("RPUSH", "log", "b")
				failAtGuard(w, w.NewSession(), 1)
				restore := backUp(w)
				w.Do("RPUSH", "log", "c")
				w.Pass()
				restore()
				w.Do("RPUSH", "log", "d")
				w.SetMarked("player:1", "points", fmt.Sprint(round))
				s := w.NewSession()
				if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrRestored) || w.ReadStatus().Restored.IsZero() {
					t.Fatalf("got %v and %+v, want a hold", err, w.ReadStatus())
				}
				w.WantReply("[d]", "LRANGE", "log", 0, -1)
				w.WantRows("SELECT score FROM player", fmt.Sprint(round))
				w.Must(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
				w.PassOf(s)
			}
			w.WantRows(flushtest.SelectLines, "a;b;c;d;a;b;c;d")
			w.WantDirtyAndParked(0, map[string]int{"Redis": 2}[name]) // b was on its way in the backup
		})
	}
}

func TestTakeGoesOnAfterAnAcceptedLoss(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.Pass()
	w.Do("FLUSHALL")
	w.Do("CONFIG", "RESETSTAT") // so it could be a restart
	w.Do("RPUSH", "log", "b")
	s := w.NewSession()
	if _, err := s.Pass(t.Context()); !errors.Is(err, flush.ErrEmptied) {
		t.Fatal(err)
	}
	w.Must(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context()))
	w.PassOf(s)
	w.WantRows(flushtest.SelectLines, "a;b")
}

// TestTakeWhileATableIsAway: other mappings go on, and the queue keeps its order.
func TestTakeWhileATableIsAway(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Config.Batch = 2
		s := w.NewSession()
		w.Do("RPUSH", "log", 0)
		w.PassOf(s)
		storetest.Exec(t, w.DB, "ALTER TABLE log RENAME TO away")
		w.Do("RPUSH", "log", 1, 2, 3, 4, 5, 6, 7, 8, 9)
		w.PassOf(s)
		w.Do("HSET", "views", "post_1", 1)
		s = w.NewSession()
		w.PassOf(s)
		w.WantRows(flushtest.SelectViews, "101;200;300")
		w.WantReply("[5 6 7 8 9]", "LRANGE", "log", -5, -1) // at most two batches were on their way
		storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO log")
		w.Must(w.NewEngine(w.Conn, nil).Resume(t.Context(), "log"))
		w.PassUntilIdle(s)
		w.WantRows(flushtest.SelectLines, "0;1;2;3;4;5;6;7;8;9")
		w.WantDirtyAndParked(0, 0)
	}, flushtest.LogQueue(), flushtest.ViewCounts())
}

// A parcel that was left behind does not overtake waiting entries that an operator has retried.
func TestRetryKeepsWaitingEntriesFirst(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
	w.Do("RPUSH", "log", 0, 1, 2, 3, 4, 5)
	failAtGuard(w, w.NewSession(), 1)
	w.Config.Batch = 2
	s := w.NewSession()
	storetest.Exec(t, w.DB, "ALTER TABLE log RENAME TO away")
	if !failAtGuard(w, s, 3) || !failAtGuard(w, s, 1) || len(w.ParkedEntries()) != 2 {
		t.Fatalf("want a part of the parcel parked, and have %v", w.ParkedEntries())
	}
	storetest.Exec(t, w.DB, "ALTER TABLE away RENAME TO log")
	w.Must(w.NewEngine(w.Conn, nil).Resume(t.Context(), "log"))
	w.RetryEntries()
	w.PassUntilIdle(s)
	w.WantRows(flushtest.SelectLines, "0;1;2;3;4;5")
}

func TestNothingIsTakenAfterAMistake(t *testing.T) {
	t.Parallel()
	for reason, spoil := range map[string]func(w *flushtest.World){
		`no column "line"`: func(w *flushtest.World) { storetest.Exec(w.T, w.DB, "ALTER TABLE log RENAME line TO text") },
		"allkeys-lru": func(w *flushtest.World) {
			w.Do("CONFIG", "SET", "maxmemory", "1gb")
			w.Do("CONFIG", "SET", "maxmemory-policy", "allkeys-lru")
		},
		"nowhere": func(w *flushtest.World) {
			m := &w.Config.Mappings[0]
			m.SQL, m.Values, m.Columns, m.Create = []string{"INSERT INTO nowhere VALUES (:line)"}, m.Columns, nil, false
		},
		"LTRIM": func(w *flushtest.World) { w.Do("ACL", "SETUSER", "default", "-ltrim") },
	} {
		t.Run(reason, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
			w.Do("RPUSH", "log", "a")
			spoil(w)
			w.Pass()
			if pauses := w.ReadStatus().Pauses; len(pauses) != 1 || !strings.Contains(pauses[0].Reason, reason) {
				t.Errorf("got the pauses %+v", pauses)
			}
			w.WantReply("[a]", "LRANGE", "log", 0, -1)
			w.WantReply("map[ids:0]", "HGETALL", parcelsKey)
		})
	}
}

func TestTakeWaitsForReplicas(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "replicas")
	primary, replica := redistest.StartReplicated(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, primary.Addr()), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.Do("ACL", "SETUSER", "default", "-wait")
	w.Pass()
	w.WantReply("1", "LLEN", "log")
	w.Do("ACL", "SETUSER", "default", "+wait")
	w.Must(w.NewEngine(w.Conn, nil).Resume(t.Context(), "log"))
	w.PassUntilIdle(w.NewSession())
	w.WantRows(flushtest.SelectLines, "a")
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
		w := flushtest.NewWorld(t, flushtest.NewClient(t, addr), flushtest.LogQueue())
		w.Do("RPUSH", "log", "a")
		worker := w.StartWorker("a", w.Sink, nil)
		w.AwaitRows(flushtest.SelectLines, "a")
		worker.AwaitLog("turn eviction off\" worker=a job=players policy=" + policy)
	}
}

func TestTakeWaitsWhereScriptsMayNotCallInfo(t *testing.T) {
	t.Parallel()
	primary, replica := redistest.StartReplicated(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, redistest.WithoutInfoInScripts().Start(t, primary)), flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.PassUntilIdle(w.NewSession())
	w.WantRows(flushtest.SelectLines, "a")
	if primary.Commands(t)["wait"] == 0 {
		t.Errorf("the primary has got no WAIT, and the replica has %v entries", replica.Do(t, "LLEN", "log"))
	}
	w.Do("ACL", "SETUSER", "default", "-wait") // earlier releases have not needed it on such a server
	w.Do("RPUSH", "log", "b")
	w.PassUntilIdle(w.NewSession())
	w.WantRows(flushtest.SelectLines, "a;b")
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
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Do("RPUSH", "events", `{"n":1}`, `{"n":-50}`, `{"n":2}`, `{"n":null}`, `{"n":999999}`, `{"n":4}`)
		w.Pass()
		w.WantRows(flushtest.SelectViews, "107;207;307")
		entry := w.ParkedEntries()[`={"n":-50}`]
		w.WantParked(entry.Name(), "it is negative")
		w.WantDirtyAndParked(0, 3)
	}, m)
}

// TestEditsLoseNoParcel: the items of a mapping that is gone are parked, and a mirror of taken keys is paused.
func TestEditsLoseNoParcel(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewKeys()).CreatePosts()
	w.Do("SET", "views:mon:1", 5)
	failAtGuard(w, w.NewSession(), 1)
	mirror := flushtest.ViewKeys()
	mirror.Take, mirror.Columns[0].Merge = false, ""
	w.Do("SET", "views:mon:1", 2)
	w.Do("SADD", w.Keys().Changed, "views:mon:1")
	w.PassOf(w.Begin(w.NewEngine(w.Conn, func(c *flush.Config) { c.Mappings = []flush.Mapping{mirror} })))
	w.WantRows(flushtest.SelectViews, "100;200;300")
	w.WantDirtyAndParked(1, 1)
	w.Pass()
	w.WantRows(flushtest.SelectViews, "107;200;300")
	w.WantDirtyAndParked(0, 0)
}

func TestEditReplaysNoOldValue(t *testing.T) {
	t.Parallel()
	m := flushtest.ViewCounts()
	m.Columns[0].Merge = ""
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m).CreatePosts()
	w.Do("HSET", "views", "post_4", 1)
	w.Pass()
	storetest.Exec(t, w.DB, "INSERT INTO post VALUES (4, 'd', 2, 0)")
	w.Config.Mappings[0].NoRow = flush.NoRowPark
	w.Pass()
	w.WantRows(flushtest.SelectViews, "100;200;300;2")
	w.WantDirtyAndParked(0, 1)
}

func TestMissingRowsPauseOnlyAWrongMapping(t *testing.T) {
	t.Parallel()
	for firstID, pauses := range map[int]int{3: 0, 4: 1} {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
		w.Do("EVAL", "for i = tonumber(ARGV[1]), 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0, firstID)
		w.Pass()
		if s := w.ReadStatus(); s.Parked != 30 || len(s.Pauses) != pauses {
			t.Errorf("from the id %d on: got %+v", firstID, s)
		}
	}
}

func TestFoundRowOutlastsTheWorkerUntilAnEdit(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_1", 1)
	w.Pass()
	for pauses := range 2 {
		w.Do("EVAL", "for i = 4, 33 do redis.call('HSET', 'views', 'post_' .. i, 1) end", 0)
		w.Pass() // of a new engine
		if s := w.ReadStatus(); len(s.Pauses) != pauses {
			t.Errorf("after %d edits: got the pauses %+v", pauses, s.Pauses)
		}
		w.Config.Mappings[0].NoRow = flush.NoRowPark
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_parked") // an increment of a parked entry says nothing new
	}
}

func TestNewRowLacksAFieldThatIsNotNull(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "post:{id}", Take: true, Table: "post", Key: flushtest.ViewCounts().Key,
		Columns: []flush.Column{{Name: "title", Type: flush.Text}, {Name: "views", Type: flush.Int64}}}
	flushtest.OnDatabases(t, []string{"MariaDB"}, func(t *testing.T, w *flushtest.World) {
		w.CreatePosts().Do("HSET", "post:4", "views", 5)
		w.Pass()
		w.WantText(w.ParkedEntries(), `field "title": it is missing, and the column is NOT NULL`)
	}, m)
}

// takenByAWorker: a worker needs no marks, and AwaitScans returns when all is written.
func takenByAWorker(t *testing.T, rdb redis.UniversalClient) {
	w := flushtest.NewWorld(t, rdb, flushtest.ViewCounts(), flushtest.ViewKeys(), flushtest.LogQueue()).CreatePosts()
	fill := func() {
		_, err := rdb.Pipelined(t.Context(), func(p redis.Pipeliner) error {
			for i := range 600 {
				p.Incr(t.Context(), fmt.Sprintf("views:%d:1", i))
				p.HIncrBy(t.Context(), "views", "post_2", 1)
				p.RPush(t.Context(), "log", strings.Repeat("x", i))
			}
			return nil
		})
		w.Must(err)
	}
	fill()
	failAtGuard(w, w.NewSession(), 1)
	e := w.NewEngine(w.Conn, func(c *flush.Config) { c.Interval = time.Hour })
	if err := e.AwaitScans(t.Context()); !errors.Is(err, flush.ErrScanFailed) {
		t.Errorf("without a worker: %v", err)
	}
	locks, err := lockkeeper.New(w.Conn, lockkeeper.Config{TTL: time.Hour})
	w.Must(err)
	ctx, stop := context.WithCancel(t.Context())
	ended := make(chan error)
	go func() { ended <- errors.Join(e.Run(ctx, locks), locks.Close(t.Context())) }()
	defer func() { stop(); <-ended }()
	w.AwaitStatus("each mapping is scanned", func(s flush.Status) bool { return len(s.Members) == 1 && len(s.Members[0].Scans) == 3 })
	fill()
	w.Must(e.AwaitScans(t.Context()))
	w.WantRows(flushtest.SelectViews, "1300;1400;300")
	w.WantRows("SELECT count(*) FROM log WHERE length(line) = (id - 1) % 600", "1200")

	storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_taken") // the database of an idle job is restored
	if err := e.AwaitScans(t.Context()); !errors.Is(err, flush.ErrRestored) {
		t.Errorf("after a restore: %v", err)
	}
}

// TestStaleParcelIsFenced: a worker whose parcel the next one has written learns that its term is over.
func TestStaleParcelIsFenced(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_1", 5)
	stale := w.Begin(w.NewEngine(w.Conn, func(c *flush.Config) {
		c.Trace.Read = func(marks int) {
			if marks == 0 { // the batch after that of the mark has the parcel
				w.Pass()
			}
		}
	}))
	_, err := stale.Pass(t.Context())
	flushtest.WantFenced(t, err, "is claimed with fence")
	w.WantRows(flushtest.SelectViews, "105;200;300")
}

func TestTakenByAWorker(t *testing.T) {
	t.Parallel()
	takenByAWorker(t, flushtest.StartRedis(t))
}

// TestEachInPages: a large key that stays in Redis is written once, and then only what changes.
func TestEachInPages(t *testing.T) {
	t.Parallel()
	m := flush.Mapping{Keys: "counts", Each: &flush.Each{Name: "n{id}"}, Table: "counts", Create: true,
		Key: []flush.Column{{Name: "id", Type: flush.Int64}}, Columns: []flush.Column{{Name: "n", Type: flush.Int64}}}
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), m)
	w.Do("EVAL", "for i = 1, 2000 do redis.call('HSET', 'counts', 'n' .. i, 1) end", 0)
	w.Do("HSET", "counts", "total", 5, "n7", "many")
	s := w.NewSession()
	wantPass := func(upserts, parked int, sum string) {
		t.Helper()
		if got := w.PassOf(s); got.Upserts != upserts || got.Parked != parked {
			t.Errorf("the pass did %+v, want %d upserts and %d parked", got, upserts, parked)
		}
		w.WantRows("SELECT sum(n) FROM counts", sum)
	}
	wantPass(1999, 1, "1999")
	w.WantParked("counts entry n7", "many")
	w.WantStats(w.PassOf(s), flush.Stats{})
	w.Do("HSET", "counts", "n7", 1, "n8", 11)
	w.Do("HDEL", "counts", "n9") // its row stays
	wantPass(2, 0, "2010")
	w.WantDirtyAndParked(0, 0)

	storetest.Exec(t, w.DB, "UPDATE counts SET n = 50 WHERE id = 8") // as after a write without an answer
	w.Do("HSET", "counts", "n7", 2)
	wantPass(2, 0, "2011")
	w.Do("HSET", "counts", "n7", 1)
	wantPass(1, 0, "2010")

	storetest.Exec(t, w.DB, "DELETE FROM counts")
	_, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "counts", nil)
	w.Must(err)
	wantPass(1999, 0, "2009")
	w.WantStats(w.Pass(), flush.Stats{}) // a new term writes nothing
}

// TestSharedRowsAreNotDeleted: a delete of one key leaves the columns of other mappings.
func TestSharedRowsAreNotDeleted(t *testing.T) {
	t.Parallel()
	names, scores := flushtest.Players(), flushtest.Players()
	names.Columns, scores.Keys, scores.Columns = names.Columns[:1], "score:{id}", scores.Columns[1:]
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), names, scores)
	w.SetMarked("player:1", "name", "Ann")
	w.SetMarked("score:1", "points", "5")
	w.Pass()
	w.DeleteMarked("score:1")
	w.Pass()
	w.WantRows(flushtest.SelectPlayers, "1 Ann 5")
	w.Must(w.NewEngine(w.Conn, nil).Pause(t.Context(), flush.Pause{Table: "player"}))
	if pauses := w.ReadStatus().Pauses; len(pauses) != 2 || pauses[1].Table != "player:2" {
		t.Errorf("got the pauses %+v", pauses)
	}
}
