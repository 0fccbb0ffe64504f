package flush_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// leaderboard writes all members of a sorted set whenever one of them changes.
func leaderboard() flush.Mapping {
	return flush.Mapping{
		Keys: "board", Source: flush.SortedSets, Each: &flush.Each{Name: "{name}"}, Table: "board", Create: true,
		Key: []flush.Column{{Name: "name", Type: flush.Text}}, Columns: []flush.Column{{Name: "points", Field: "score", Type: flush.Int64}},
	}
}

const allPoints = "SELECT name, points FROM board ORDER BY name"

// restartFromSnapshot writes Ann's 10 points, saves them, writes 100, and brings back the snapshot. Then Bob joins.
func (w *world) restartFromSnapshot(server *redistest.Server, s *flush.Session) {
	w.t.Helper()
	w.do("ZADD", "board", 10, "ann")
	w.passOf(s)
	w.do("SAVE")
	w.do("ZADD", "board", 100, "ann")
	w.passOf(s)
	server.Restart()
	w.do("ZADD", "board", 1, "bob")
}

// wantLosses compares the kinds of the losses that the status reports.
func (w *world) wantLosses(want ...string) {
	w.t.Helper()
	var kinds []string
	for _, loss := range w.readStatus().Losses {
		kinds = append(kinds, loss.Kind)
	}
	if !slices.Equal(kinds, want) {
		w.t.Errorf("the status reports the losses %q, want %q", kinds, want)
	}
}

func TestSnapshotTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		goOn func(w *world)
		rows string
	}{
		"load":            {func(w *world) { w.load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }, "ann 100;bob 1"},
		"accept empty":    {(*world).acceptEmpty, "ann 10;bob 1"},
		"accept restored": {func(w *world) { w.succeeds(w.engine(w.conn, nil).AcceptRestored(w.t.Context())) }, "ann 10;bob 1"},
		"config":          {func(w *world) { w.cfg.AcceptEmpty = true }, "ann 10;bob 1"},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := newWorld(t, client(t, server.Addr()), leaderboard())
			s := w.session()
			w.restartFromSnapshot(server, s)
			if isEmptied, err := w.engine(w.conn, nil).IsEmptied(t.Context(), w.sink); !isEmptied {
				t.Errorf("before a worker has noticed it, IsEmptied is false: %v", err)
			}
			w.wantHold(s)
			w.wantHold(w.session())
			w.rows(allPoints, "ann 100")
			if !w.readStatus().Emptied.GoneBack {
				t.Error("the status does not say that Redis has gone back")
			}
			way.goOn(w)
			w.pass()
			w.rows(allPoints, way.rows)

			server.Restart() // the same snapshot comes back
			w.cfg.AcceptEmpty = false
			w.wantHold(w.session())
		})
	}
}

func TestSnapshotOnEachDatabase(t *testing.T) {
	t.Parallel()
	storetest.On(t, storetest.Kinds, func(t *testing.T, p storetest.Place) {
		server := redistest.Start(t)
		w := newWorldOn(t, p, client(t, server.Addr()), leaderboard())
		w.restartFromSnapshot(server, w.session())
		if result := w.load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded { // no worker has noticed it
			t.Errorf("the load says %+v", result)
		}
		w.pass()
		w.rows(allPoints, "ann 100;bob 1")
	})
}

// A key that returns to the value of its old digest has changed all the same.
func TestSnapshotBringsBackNoDigest(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()), leaderboard())
	w.restartFromSnapshot(server, w.session())
	w.do("ZREM", "board", "bob")
	w.do("ZADD", "board", 100, "ann")
	w.load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.do("ZADD", "board", 10, "ann")
	w.pass()
	w.rows(allPoints, "ann 10")
}

func TestResyncAfterASnapshotNeedsTheNewValues(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()))
	s := w.session()
	w.set("player:1", "points", "10")
	w.passOf(s)
	w.do("SAVE")
	w.set("player:1", "points", "100")
	w.passOf(s)
	server.Restart()
	result, err := w.engine(w.conn, nil).Resync(t.Context(), "", nil)
	if err != nil || result.HoldEnded || !strings.Contains(result.Halted, "older") {
		t.Errorf("with the old value, the resync says %+v, %v", result, err)
	}
	w.wantHold(s)
	w.do("HSET", "player:1", "points", "100")
	result, err = w.engine(w.conn, nil).Resync(t.Context(), "", nil)
	if err != nil || !result.HoldEnded {
		t.Errorf("after a refill, the resync says %+v, %v", result, err)
	}
}

// Only an operator may have entries written twice.
func TestLoadAfterASnapshotDoublesNoEntry(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(w *world){
		"load":   func(w *world) { w.load(flush.LoadOptions{Prefer: flush.PreferDatabase}) },
		"config": func(w *world) { w.cfg.AcceptEmpty = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := newWorld(t, client(t, server.Addr()), leaderboard(), logQueue())
			s := w.session()
			w.do("ZADD", "board", 10, "ann")
			w.passOf(s)
			w.do("RPUSH", "log", "a")
			w.do("SAVE")
			w.do("ZADD", "board", 100, "ann")
			w.passOf(s)
			server.Restart()
			w.wantHold(s)
			goOn(w)
			if _, err := w.session().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
				t.Errorf("the pass returned %v, want ErrRestored", err)
			}
			w.rows(allLines, "a")
		})
	}
}

func TestRestartWithAllDataHaltsNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()), leaderboard(), logQueue())
	s := w.session()
	for points := range 3 {
		w.do("ZADD", "board", points, "ann")
		w.do("RPUSH", "log", points)
		w.passOf(s)
		w.do("SAVE")
		w.passOf(s) // an idle worker moves no position
		w.pass()
		server.Restart()
		s = w.session()
	}
	w.passOf(s)
	w.rows(allPoints, "ann 2")
	w.wantLosses()
}

// A promoted replica keeps the ID of its former primary: https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	for _, losesWrites := range []bool{true, false} {
		t.Run(fmt.Sprint("loses writes: ", losesWrites), func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, primary.Addr())
			w := newWorld(t, client(t, proxy.Addr()), leaderboard())
			redistest.Until(t, "the replica is not new", func() bool { // Redis 6 shows only by its age that it was a replica
				info := replica.Do(t, "INFO").(string)
				return strings.Contains(info, "total_net_repl_input_bytes") || !strings.Contains(info, "uptime_in_days:0") ||
					!slices.ContainsFunc([]string{"0", "1"}, func(n string) bool { return strings.Contains(info, "uptime_in_seconds:"+n+"\r") })
			})
			s := w.session()
			w.do("ZADD", "board", 10, "ann")
			w.passOf(s)
			primary.Do(t, "SET", "replicated", "1")
			redistest.Until(t, "the replica has all writes", func() bool { return replica.Do(t, "EXISTS", "replicated") == int64(1) })
			replica.Do(t, "REPLICAOF", "NO", "ONE")
			if losesWrites {
				w.do("ZADD", "board", 11, "ann")
				w.passOf(s)
			}
			proxy.Redirect(replica.Addr())
			primary.Kill()
			w.do("ZADD", "board", 1, "bob")
			w.passOf(s)
			w.pass()
			w.rows(allPoints, "ann 10;bob 1")
			if losesWrites {
				w.wantLosses("redis_writes")
			} else {
				w.wantLosses()
			}
		})
	}
}

// Since Redis 7, a primary that starts from a snapshot keeps its former replication ID, as a promoted replica does.
func TestSnapshotOfAReplicatedPrimaryIsNoFailover(t *testing.T) {
	t.Parallel()
	primary, _ := redistest.StartReplicated(t)
	w := newWorld(t, client(t, primary.Addr()), leaderboard())
	s := w.session()
	w.restartFromSnapshot(primary, s)
	w.wantHold(s)
}

func TestFlushDBDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()), logQueue())
	e := w.engine(w.conn, nil)
	for _, line := range []string{"a", "b", "c"} {
		w.do("RPUSH", "log", line)
		w.passOf(w.begin(e))
		w.do("FLUSHDB")
	}
	w.succeeds(w.engine(w.conn, nil).AcceptEmpty(t.Context())) // as a script does
	w.do("RPUSH", "log", "d")
	w.passOf(w.begin(e))
	w.rows(allLines, "a;b;c;d")

	w.succeeds(e.Pause(t.Context(), flush.Pause{Reason: "a migration"}))
	w.do("FLUSHDB")
	if _, err := w.begin(e).Pass(t.Context()); !errors.Is(err, flush.ErrPaused) || errors.Is(err, flush.ErrEmptied) {
		t.Errorf("the pause has not outlasted FLUSHDB: %v", err)
	}
	w.wantLosses("redis_emptied")

	server.Restart() // a new worker knows only that the job was paused
	w.wantHold(w.session())
}

// A new process can't know what FLUSHDB has erased. It goes on only if the database knows it as it is.
func TestFlushDBHidesNoEditAndNoPause(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(w *world) *world{
		"an edit": func(w *world) *world { w.edit(viewTotals("views:{id}", true, false)); return w },
		"a pause": func(w *world) *world {
			w.succeeds(w.engine(w.conn, nil).Pause(w.t.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
			w.pass()
			return w
		},
		"nothing": func(w *world) *world { return w },
	} {
		t.Run(name, func(t *testing.T) {
			w := newWorld(t, client(t, redistest.Start(t).Addr()), viewTotals("views:{id}", true, true)).createPosts()
			w.pass()
			w = next(w)
			w.do("FLUSHDB")
			w.do("INCR", "views:1")
			if name == "nothing" {
				w.pass()
				w.rows(allViews, "101;200;300")
				return
			}
			w.wantHold(w.session())
			w.rows(allViews, "100;200;300")
		})
	}
}

func TestCopyDoesNotTakeTheJobAfterFlushDB(t *testing.T) {
	t.Parallel()
	w := newWorld(t, client(t, redistest.Start(t).Addr()), viewTotals("views:{id}", true, true)).createPosts()
	w.pass()
	copied := w.copyTo(storetest.NewPlace(t, w.place.Kind.String())).createPosts()
	w.do("FLUSHDB")
	w.do("INCR", "views:1")
	copied.wantOtherDatabase("a copy")
	w.pass()
	w.rows(allViews, "101;200;300")
}

func TestIdleWorkerNoticesRestoredEntries(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the wait for the worker's check")
	w := newWorld(t, realRedis(t), viewTotals("views:{id}", true, true), players()).createPosts()
	w.do("INCR", "views:1")
	s := w.session()
	w.passOf(s)
	restore := w.backUp("lockkeeper_fence", "lockkeeper_taken", "post")
	for range 3 {
		w.do("INCR", "views:1")
		w.passOf(s)
	}
	restore()
	w.await("the worker notices the restore", func() bool {
		_, _ = s.Pass(t.Context()) // the status tells
		return len(w.readStatus().Losses) > 0
	})
	_, _ = s.Pass(t.Context())
	if w.readStatus().Restored.IsZero() {
		t.Error("the job knows that the database has gone back, and does not report the entries that it lacks")
	}
}

func TestRollbackOfOnePrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restarts of a cluster")
	c := startCluster(t)
	m := players()
	m.Follow = true
	w := newWorld(t, c.rdb, m)
	setAll := func(points int) {
		for id := range 30 {
			w.do("HSET", "player:"+strconv.Itoa(id), "points", points)
		}
	}
	for lost, node := range c.nodes {
		setAll(10)
		s := w.session()
		w.passOf(s)
		node.Do(t, "SAVE")
		setAll(100)
		w.passOf(s)
		node.Restart()
		w.await("the cluster is up", func() bool { return strings.Contains(node.Do(t, "CLUSTER", "INFO").(string), "cluster_state:ok") })
		w.wantHold(s)
		w.rows("SELECT DISTINCT score FROM player", "100")

		newer := 0
		for c.node("player:"+strconv.Itoa(newer)) == lost {
			newer++
		}
		w.do("HSET", "player:"+strconv.Itoa(newer), "points", 101)
		if result := w.load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded {
			t.Fatalf("primary %d: the load says %+v", lost, result)
		}
		w.pass()
		w.rows("SELECT score, count(*) FROM player GROUP BY score ORDER BY score", "100 29;101 1")
	}
}

func TestFlushOfOnePrimaryDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the losses of a cluster")
	c := startCluster(t)
	w := newWorld(t, c.rdb, viewKeys()).createPosts()
	for round, node := range c.nodes {
		s := w.session()
		for day := range 10 {
			w.do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.await("the job goes on", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil && dump(t, w.db, "SELECT views FROM post WHERE id = 1") == strconv.Itoa(110+10*round)
		})
		node.Do(t, "FLUSHALL")
	}
	w.wantLosses("redis_emptied")

	// A script accepts the loss while no worker runs.
	for round, node := range c.nodes {
		node.Do(t, "FLUSHALL")
		w.succeeds(w.engine(w.conn, nil).AcceptEmpty(t.Context()))
		for day := range 10 {
			w.do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.pass()
		w.rows("SELECT views FROM post WHERE id = 1", strconv.Itoa(110+10*(len(c.nodes)+round)))
	}
}

// backUp copies tables, and returns the function that brings their rows back.
func (w *world) backUp(tables ...string) (restore func()) {
	w.t.Helper()
	for _, table := range tables {
		storetest.Exec(w.t, w.db, "CREATE TABLE backup_"+table+" AS SELECT * FROM "+table)
	}
	return func() {
		for _, table := range tables {
			storetest.Exec(w.t, w.db, "DELETE FROM "+table)
			storetest.Exec(w.t, w.db, "INSERT INTO "+table+" SELECT * FROM backup_"+table)
		}
	}
}

func TestRestoredDatabaseGetsAllKeysAgain(t *testing.T) {
	t.Parallel()
	events := flush.Mapping{
		Keys: "events:{id}", Source: flush.Streams, Table: "event", Create: true, Key: []flush.Column{{Name: "stream", Field: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}},
	}
	onDatabases(t, func(t *testing.T, w *world) {
		s := w.session()
		restore := w.backUp("lockkeeper_fence", "player", "board", "event")
		w.set("player:1", "name", "Ann")
		w.do("ZADD", "board", 10, "ann")
		w.change("events:1", "XADD", "1-1", "what", "login")
		w.passOf(s)
		for _, goOn := range []func(){
			func() { w.set("player:2", "name", "Bob"); _, _ = s.Pass(t.Context()) }, // its transaction finds it
			func() { s = w.session() },
		} {
			restore()
			goOn()
			w.passOf(s)
			w.rows(allPlayers, "1 Ann -;2 Bob -")
			w.rows(allPoints, "ann 10")
			w.rows("SELECT what FROM event", "login")
		}
		w.wantLosses("database")
		if w.readStatus().Rewriting {
			t.Error("the status still says that keys are written again")
		}
	}, players(), leaderboard(), events)
}

func TestDrainNoticesARestoredDatabase(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t))
	w.runWorker("one", w.sink, nil)
	w.awaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	restore := w.backUp("player", "lockkeeper_fence")
	w.set("player:1", "name", "Ann")
	w.awaitStatus("it is flushed", isFlushed)
	restore()
	w.succeeds(w.engine(w.conn, nil).AwaitScans(t.Context()))
	w.awaitStatus("it is flushed", isFlushed)
	w.rows(allPlayers, "1 Ann -")
}
