package flush_test

import (
	"context"
	"errors"
	"fmt"
	"strings"
	"sync/atomic"
	"testing"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

func (w *world) acceptEmpty() {
	w.t.Helper()
	if err := w.engine(w.conn, nil).AcceptEmpty(w.t.Context()); err != nil {
		w.t.Fatal(err)
	}
}

// wantHold checks that a pass refuses to write, and that the status says why.
func (w *world) wantHold(s *flush.Session) {
	w.t.Helper()
	if _, err := s.Pass(w.t.Context()); !errors.Is(err, flush.ErrEmptied) || !errors.Is(err, flush.ErrPaused) {
		w.t.Fatalf("the pass returned %v, want ErrEmptied", err)
	}
	if status, err := w.engine(w.conn, nil).Status(w.t.Context()); err != nil || status.Emptied == nil || status.Pauses != nil {
		w.t.Fatalf("the status is %+v, %v; want a hold and no pause", status, err)
	}
}

// flushedAnn returns a world whose only row is "1 Ann 1000", and the term that has written it.
func flushedAnn(t *testing.T, mappings ...flush.Mapping) (*world, *flush.Session) {
	t.Helper()
	w := newWorld(t, realRedis(t), mappings...)
	s := w.session()
	w.set("player:1", "name", "Ann", "points", "1000")
	w.passOf(s)
	return w, s
}

// emptyAndGoOn empties Redis, and writes as an application that knows nothing of that.
func (w *world) emptyAndGoOn() {
	w.do("FLUSHALL")
	w.change("player:1", "HINCRBY", "points", "1")
}

func TestHoldOutlastsTermsAndResume(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	w.emptyAndGoOn()
	if _, err := w.engine(w.conn, nil).Verify(t.Context(), w.sink, flush.VerifyOptions{Repair: true, Deletes: 1}); !errors.Is(err, flush.ErrEmptied) {
		t.Errorf("a repair before a worker has noticed the loss: %v", err)
	}
	w.wantHold(w.session())
	if err := w.engine(w.conn, nil).Pause(t.Context(), flush.Pause{Reason: "a look"}); err != nil {
		t.Fatal(err)
	}
	w.resume("")
	s := w.session()
	w.wantHold(s)
	if w.do("HGET", w.keys().Control, "pause") == nil {
		t.Error("a worker of a released version would find no pause")
	}
	w.rows(allPlayers, "1 Ann 1000")

	w.acceptEmpty()
	w.passOf(s)
	w.rows(allPlayers, "1 - 1")
	w.emptyAndGoOn() // the decision was for one loss only
	w.wantHold(s)
}

func TestHoldWhenRedisIsEmptiedDuringABatch(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	w.set("player:1", "points", "1001")
	conn := w.tap()
	conn.before = func(s step, _ []string) error {
		if s == read {
			w.emptyAndGoOn()
		}
		return nil
	}
	w.wantHold(w.begin(w.engine(conn, nil)))
	w.rows(allPlayers, "1 Ann 1000")
}

func TestAcceptEmptyInTheConfig(t *testing.T) {
	t.Parallel()
	w, _ := flushedAnn(t)
	w.emptyAndGoOn()
	w.cfg.AcceptEmpty = true
	w.pass()
	w.rows(allPlayers, "1 - 1")
}

// emptiedOnCluster empties a primary without the job's own keys, and then the one with them.
func emptiedOnCluster(t *testing.T, c *cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	w := newWorld(t, c.rdb, scannedPlayers())
	for i := range 30 {
		w.do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 1000)
	}
	s := w.session()
	w.scanAndPass(s)
	const totals = "SELECT count(name), sum(score) FROM player"
	sum, own := 30_000, c.node(w.keys().Dirty)
	for _, emptied := range []int{(own + 1) % 3, own} {
		c.nodes[emptied].Do(t, "FLUSHALL")
		kept := 0
		for i := range 30 {
			key := fmt.Sprint("player:", i)
			w.do("HINCRBY", key, "points", 1)
			w.do("SADD", w.keys().Changed, key)
			if c.node(key) != emptied {
				kept++
			}
		}
		w.wantHold(s)
		w.rows(totals, fmt.Sprint("30 ", sum))

		// The other primaries have newer values than the rows.
		w.wantLoad(flush.LoadOptions{Prefer: flush.PreferDatabase}, true, flush.Loaded{Rows: 30, Replaced: 30 - kept, Kept: kept})
		s, sum = w.session(), sum+kept
		w.scanAndPass(s)
		w.rows(totals, fmt.Sprint("30 ", sum))
	}
	c.nodes[(own+2)%3].Do(t, "FLUSHALL")
	if emptied, err := w.engine(w.conn, nil).IsEmptied(t.Context(), w.sink); !emptied {
		t.Errorf("IsEmptied has not noticed the loss: %v", err)
	}
	redistest.Until(t, "an idle job notices the loss", func() bool {
		_, err := s.Pass(t.Context())
		return errors.Is(err, flush.ErrEmptied)
	})
	w.acceptEmpty()
	w.want(w.scanAndPass(s), flush.Stats{}) // lost keys are no deleted keys

	c.nodes[(own+1)%3].Do(t, "FLUSHALL")
	for i := range 30 {
		w.do("HSET", fmt.Sprint("player:", i), "name", "Ann", "points", 2)
	}
	if result := w.resync(); !result.HoldEnded {
		t.Errorf("resync of a refilled primary: %+v", result)
	}
	w.pass()
	w.rows(totals, "30 60")
}

// emptiedWhilePlanting empties a primary while a load, before the job's first term, writes the witnesses.
func emptiedWhilePlanting(t *testing.T, c *cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	w := newWorld(t, c.rdb, scannedPlayers())
	var requests atomic.Int64
	conn := checkingConn{w.conn, func([]string) error {
		if requests.Add(1) == 8000 { // the first pipelines may write nothing, because the servers lack the script
			c.nodes[(c.node(w.keys().Dirty)+1)%3].Do(t, "FLUSHALL")
		}
		return nil
	}}
	if result, err := w.engine(conn, nil).Load(t.Context(), w.sink, flush.LoadOptions{}); err != nil || !result.HoldEnded {
		t.Errorf("the load has not noticed the loss: %+v, %v", result, err)
	}
}

func (w *world) resync() flush.Resync {
	w.t.Helper()
	result, err := w.engine(w.conn, nil).Resync(w.t.Context(), "", nil)
	if err != nil {
		w.t.Fatal(err)
	}
	return result
}

func TestResyncEndsTheHoldOfARefilledJob(t *testing.T) {
	t.Parallel()
	for _, isNoticed := range []bool{true, false} {
		w, s := flushedAnn(t)
		w.set("player:2", "name", "Bob")
		w.set("player:3", "name", "Cid")
		w.passOf(s)
		w.emptyAndGoOn()
		if isNoticed {
			w.wantHold(w.session())
		}
		if result := w.resync(); result.HoldEnded || result.Missing != 2 || !strings.Contains(result.Halted, `"player:2"`) {
			t.Errorf("with two missing keys: %+v", result)
		}
		w.wantHold(w.session())
		w.do("HSET", "player:2", "name", "Bea")
		w.remove("player:3")
		if result := w.resync(); result != (flush.Resync{Keys: 2, Marked: 1, HoldEnded: true}) {
			t.Errorf("with all keys: %+v", result)
		}
		w.pass()
		w.rows(allPlayers, "1 - 1;2 Bea -")
	}
}

func TestResyncKeepsTheHoldOfOtherMappings(t *testing.T) {
	t.Parallel()
	m := players()
	m.Columns[1].Merge = flush.Max
	w, _ := flushedAnn(t, m)
	w.emptyAndGoOn()
	if result := w.resync(); result.HoldEnded || !strings.Contains(result.Halted, "plain mirrors") {
		t.Errorf("%+v", result)
	}
	w.wantHold(w.session())
}

// fillUntilEvicted makes a server evict any key, and writes to a cache until isEvicted reports true. With allkeys-random, the
// age of keys does not matter: https://redis.io/docs/latest/develop/reference/eviction/
func fillUntilEvicted(t *testing.T, server *redis.Client, tag string, isEvicted func() bool) {
	t.Helper()
	if err := server.Do(t.Context(), "CONFIG", "SET", "maxmemory-policy", "allkeys-random").Err(); err != nil {
		t.Fatal(err)
	}
	server.ConfigSet(t.Context(), "maxmemory", "8mb")
	t.Cleanup(func() {
		server.ConfigSet(context.Background(), "maxmemory", "0")
		server.ConfigSet(context.Background(), "maxmemory-policy", "noeviction")
	})
	for i := 0; !isEvicted(); i++ {
		if err := server.Set(t.Context(), fmt.Sprint("cache:{", tag, "}:", i), strings.Repeat("x", 10_000), 0).Err(); err != nil {
			t.Fatal(err)
		}
	}
}

// On a server that evicts, the job goes on without its hash control only if there is evidence against a loss. The test
// deletes keys in the place of the server, which would pick them at random.
func TestEvictedControl(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		isNewProcess, wasHalted, wasPaused, isEmpty, halts bool
	}{
		"the worker has just read it": {},
		"it had a pause":              {wasPaused: true},
		"it had a halt":               {wasHalted: true, halts: true},
		"no process has read it":      {isNewProcess: true, halts: true},
		"all keys were deleted":       {isEmpty: true, halts: true},
	} {
		t.Run(name, func(t *testing.T) {
			w, _ := flushedAnn(t)
			server, e := w.rdb.(*redis.Client), w.engine(w.conn, nil)
			fillUntilEvicted(t, server, "a", func() bool { return !strings.Contains(server.Info(t.Context(), "stats").Val(), "evicted_keys:0") })
			w.do("CONFIG", "SET", "maxmemory", map[bool]string{false: "9mb", true: "100mb"}[c.isEmpty]) // nothing more is evicted
			w.acceptEmpty()                                                                             // the server may have evicted the hash
			if c.wasHalted {
				w.begin(e)
				w.do("DEL", w.keys().Control, w.keys().Epoch)
				e = w.engine(w.conn, nil)
			}
			if c.wasPaused {
				w.succeeds(e.Pause(t.Context(), flush.Pause{Table: "player", Reason: "a migration"}))
			}
			w.begin(e)
			w.do("DEL", w.keys().Control)
			if c.isNewProcess {
				e = w.engine(w.conn, nil)
			}
			w.set("player:1", "name", "Bea", "points", "1001")
			if c.halts {
				w.wantHold(w.begin(e))
				return
			}
			w.passOf(w.begin(e))
			w.rows(allPlayers, map[bool]string{false: "1 Bea 1001", true: "1 Ann 1000"}[c.wasPaused])
		})
	}
}

// evictingCluster lets a primary evict most of its witnesses. The job goes on, also after a change of the policy, until
// that primary is really emptied.
func evictingCluster(t *testing.T, c *cluster) {
	testcost.Long(t, "the other tests that write a witness to each slot")
	w := newWorld(t, c.rdb, scannedPlayers()) // after a FLUSHALL, which is no loss for this job
	s := w.session()
	w.scanAndPass(s)
	evicting := (c.node(w.keys().Dirty) + 1) % 3
	var keys []string
	for i := 0; len(keys) < 60; i++ {
		if key := fmt.Sprint("player:", i); c.node(key) == evicting {
			keys = append(keys, key)
		}
	}
	server := client(t, c.nodes[evicting].Addr())
	fillUntilEvicted(t, server, keys[0], func() bool { return server.DBSize(t.Context()).Val() < 2000 })
	server.ConfigSet(t.Context(), "maxmemory", "100mb")
	for i, policy := range []string{"allkeys-random", "volatile-lru"} {
		server.ConfigSet(t.Context(), "maxmemory-policy", policy)
		for _, key := range keys[i*30:][:30] {
			w.do("HSET", key, "name", "Ann")
		}
		if isEmptied, err := w.engine(w.conn, nil).IsEmptied(t.Context(), w.sink); isEmptied || err != nil {
			t.Fatalf("with %s, IsEmptied returns %v, %v", policy, isEmptied, err)
		}
		w.want(w.scanAndPass(s), flush.Stats{Keys: 30, Upserts: 30})
	}
	if n := server.DBSize(t.Context()).Val(); n < 5000 {
		t.Errorf("the primary has only %d keys, so it lacks witnesses", n)
	}
	server.FlushAll(t.Context())
	w.do("SADD", w.keys().Changed, keys[0])
	w.wantHold(s)

	// As after a restart, nothing shows the loss once the primary evicts again. A load still brings its keys back.
	server.ConfigResetStat(t.Context())
	fillUntilEvicted(t, server, keys[0], func() bool { return !strings.Contains(server.Info(t.Context(), "stats").Val(), "evicted_keys:0") })
	server.ConfigSet(t.Context(), "maxmemory", "100mb")
	w.do("HSET", keys[0], "name", "a stub")
	w.load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.wantReply("Ann", "HGET", keys[0], "name")
}
