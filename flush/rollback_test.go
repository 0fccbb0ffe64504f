package flush_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// restartFromSnapshot writes Ann's 10 points, saves them, writes 100, and brings back the snapshot. Then Bob joins.
func restartFromSnapshot(w *flushtest.World, server *redistest.Server, s *flush.Session) {
	w.T.Helper()
	w.Do("ZADD", "board", 10, "ann")
	w.PassOf(s)
	w.Do("SAVE")
	w.Do("ZADD", "board", 100, "ann")
	w.PassOf(s)
	server.Restart()
	w.Do("ZADD", "board", 1, "bob")
}

func TestSnapshotTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		goOn func(w *flushtest.World)
		rows string
	}{
		"load":            {func(w *flushtest.World) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }, "ann 100;bob 1"},
		"accept empty":    {(*flushtest.World).AcceptEmpty, "ann 10;bob 1"},
		"accept restored": {func(w *flushtest.World) { w.Must(w.NewEngine(w.Conn, nil).AcceptRestored(w.T.Context())) }, "ann 10;bob 1"},
		"config":          {func(w *flushtest.World) { w.Config.AcceptEmpty = true }, "ann 10;bob 1"},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
			s := w.NewSession()
			restartFromSnapshot(w, server, s)
			if isEmptied, err := w.NewEngine(w.Conn, nil).IsEmptied(t.Context(), w.Sink); !isEmptied {
				t.Errorf("before a worker has noticed it, IsEmptied is false: %v", err)
			}
			w.WantHalt(s)
			w.WantHalt(w.NewSession())
			w.WantRows(flushtest.SelectPoints, "ann 100")
			if !w.ReadStatus().Emptied.GoneBack {
				t.Error("the status does not say that Redis has gone back")
			}
			way.goOn(w)
			w.Pass()
			w.WantRows(flushtest.SelectPoints, way.rows)

			server.Restart() // the same snapshot comes back
			w.Config.AcceptEmpty = false
			w.WantHalt(w.NewSession())
		})
	}
}

func TestSnapshotOnEachDatabase(t *testing.T) {
	t.Parallel()
	storetest.On(t, storetest.Kinds, func(t *testing.T, p storetest.Place) {
		server := redistest.Start(t)
		w := flushtest.NewWorldOn(t, p, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
		restartFromSnapshot(w, server, w.NewSession())
		if result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded { // no worker has noticed it
			t.Errorf("the load says %+v", result)
		}
		w.Pass()
		w.WantRows(flushtest.SelectPoints, "ann 100;bob 1")
	})
}

// A key that returns to the value of its old digest has changed all the same.
func TestSnapshotBringsBackNoDigest(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	restartFromSnapshot(w, server, w.NewSession())
	w.Do("ZREM", "board", "bob")
	w.Do("ZADD", "board", 100, "ann")
	w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.Do("ZADD", "board", 10, "ann")
	w.Pass()
	w.WantRows(flushtest.SelectPoints, "ann 10")
}

func TestResyncAfterASnapshotNeedsTheNewValues(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()))
	s := w.NewSession()
	w.SetMarked("player:1", "points", "10")
	w.PassOf(s)
	w.Do("SAVE")
	w.SetMarked("player:1", "points", "100")
	w.PassOf(s)
	server.Restart()
	result, err := w.NewEngine(w.Conn, nil).Resync(t.Context(), "", nil)
	if err != nil || result.HoldEnded || !strings.Contains(result.Halted, "older") {
		t.Errorf("with the old value, the resync says %+v, %v", result, err)
	}
	w.WantHalt(s)
	w.Do("HSET", "player:1", "points", "100")
	result, err = w.NewEngine(w.Conn, nil).Resync(t.Context(), "", nil)
	if err != nil || !result.HoldEnded {
		t.Errorf("after a refill, the resync says %+v, %v", result, err)
	}
}

// Only an operator may have entries written twice.
func TestLoadAfterASnapshotDoublesNoEntry(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(w *flushtest.World){
		"load":   func(w *flushtest.World) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) },
		"config": func(w *flushtest.World) { w.Config.AcceptEmpty = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
			s := w.NewSession()
			w.Do("ZADD", "board", 10, "ann")
			w.PassOf(s)
			w.Do("RPUSH", "log", "a")
			w.Do("SAVE")
			w.Do("ZADD", "board", 100, "ann")
			w.PassOf(s)
			server.Restart()
			w.WantHalt(s)
			goOn(w)
			if _, err := w.NewSession().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
				t.Errorf("the pass returned %v, want ErrRestored", err)
			}
			w.WantRows(flushtest.SelectLines, "a")
		})
	}
}

func TestRestartWithAllDataHaltsNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	s := w.NewSession()
	for points := range 3 {
		w.Do("ZADD", "board", points, "ann")
		w.Do("RPUSH", "log", points)
		w.PassOf(s)
		w.Do("SAVE")
		w.PassOf(s) // an idle worker moves no position
		w.Pass()
		server.Restart()
		s = w.NewSession()
	}
	w.PassOf(s)
	w.WantRows(flushtest.SelectPoints, "ann 2")
	w.WantLosses()
}

// A promoted replica keeps the ID of its former primary: https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	for _, losesWrites := range []bool{true, false} {
		t.Run(fmt.Sprint("loses writes: ", losesWrites), func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, primary.Addr())
			w := flushtest.NewWorld(t, flushtest.NewClient(t, proxy.Addr()), flushtest.Leaderboard())
			redistest.Until(t, "the replica is not new", func() bool { // Redis 6 shows only by its age that it was a replica
				info := replica.Do(t, "INFO").(string)
				return strings.Contains(info, "total_net_repl_input_bytes") || !strings.Contains(info, "uptime_in_days:0") ||
					!slices.ContainsFunc([]string{"0", "1"}, func(n string) bool { return strings.Contains(info, "uptime_in_seconds:"+n+"\r") })
			})
			s := w.NewSession()
			w.Do("ZADD", "board", 10, "ann")
			w.PassOf(s)
			primary.Do(t, "SET", "replicated", "1")
			redistest.Until(t, "the replica has all writes", func() bool { return replica.Do(t, "EXISTS", "replicated") == int64(1) })
			replica.Do(t, "REPLICAOF", "NO", "ONE")
			if losesWrites {
				w.Do("ZADD", "board", 11, "ann")
				w.PassOf(s)
			}
			proxy.Redirect(replica.Addr())
			primary.Kill()
			w.Do("ZADD", "board", 1, "bob")
			w.PassOf(s)
			w.Pass()
			w.WantRows(flushtest.SelectPoints, "ann 10;bob 1")
			if losesWrites {
				w.WantLosses("redis_writes")
			} else {
				w.WantLosses()
			}
		})
	}
}

// Since Redis 7, a primary that starts from a snapshot keeps its former replication ID, as a promoted replica does.
func TestSnapshotOfAReplicatedPrimaryIsNoFailover(t *testing.T) {
	t.Parallel()
	primary, _ := redistest.StartReplicated(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, primary.Addr()), flushtest.Leaderboard())
	s := w.NewSession()
	restartFromSnapshot(w, primary, s)
	w.WantHalt(s)
}

func TestFlushDBDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
	e := w.NewEngine(w.Conn, nil)
	for _, line := range []string{"a", "b", "c"} {
		w.Do("RPUSH", "log", line)
		w.PassOf(w.Begin(e))
		w.Do("FLUSHDB")
	}
	w.Must(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context())) // as a script does
	w.Do("RPUSH", "log", "d")
	w.PassOf(w.Begin(e))
	w.WantRows(flushtest.SelectLines, "a;b;c;d")

	w.Must(e.Pause(t.Context(), flush.Pause{Reason: "a migration"}))
	w.Do("FLUSHDB")
	if _, err := w.Begin(e).Pass(t.Context()); !errors.Is(err, flush.ErrPaused) || errors.Is(err, flush.ErrEmptied) {
		t.Errorf("the pause has not outlasted FLUSHDB: %v", err)
	}
	w.WantLosses("redis_emptied")

	server.Restart() // a new worker knows only that the job was paused
	w.WantHalt(w.NewSession())
}

// A new process can't know what FLUSHDB has erased. It goes on only if the database knows it as it is.
func TestFlushDBHidesNoEditAndNoPause(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(w *flushtest.World) *flushtest.World{
		"an edit": func(w *flushtest.World) *flushtest.World {
			w.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
			return w
		},
		"a pause": func(w *flushtest.World) *flushtest.World {
			w.Must(w.NewEngine(w.Conn, nil).Pause(w.T.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
			w.Pass()
			return w
		},
		"nothing": func(w *flushtest.World) *flushtest.World { return w },
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
			w.Pass()
			w = next(w)
			w.Do("FLUSHDB")
			w.Do("INCR", "views:1")
			if name == "nothing" {
				w.Pass()
				w.WantRows(flushtest.SelectViews, "101;200;300")
				return
			}
			w.WantHalt(w.NewSession())
			w.WantRows(flushtest.SelectViews, "100;200;300")
		})
	}
}

func TestCopyDoesNotTakeTheJobAfterFlushDB(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
	w.Pass()
	copied := copyTo(w, storetest.NewPlace(t, w.Place.Kind.String())).CreatePosts()
	w.Do("FLUSHDB")
	w.Do("INCR", "views:1")
	wantOtherDatabase(copied, "a copy")
	w.Pass()
	w.WantRows(flushtest.SelectViews, "101;200;300")
}

func TestIdleWorkerNoticesRestoredEntries(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the wait for the worker's check")
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewTotals("views:{id}", true, true), flushtest.Players()).CreatePosts()
	w.Do("INCR", "views:1")
	s := w.NewSession()
	w.PassOf(s)
	restore := backUpTables(w, "lockkeeper_fence", "lockkeeper_taken", "post")
	for range 3 {
		w.Do("INCR", "views:1")
		w.PassOf(s)
	}
	restore()
	w.Await("the worker notices the restore", func() bool {
		_, _ = s.Pass(t.Context()) // the status tells
		return len(w.ReadStatus().Losses) > 0
	})
	_, _ = s.Pass(t.Context())
	if w.ReadStatus().Restored.IsZero() {
		t.Error("the job knows that the database has gone back, and does not report the entries that it lacks")
	}
}

func TestRollbackOfOnePrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restarts of a cluster")
	c := flushtest.StartCluster(t)
	m := flushtest.Players()
	m.Follow = true
	w := flushtest.NewWorld(t, c.Client, m)
	setAll := func(points int) {
		for id := range 30 {
			w.Do("HSET", "player:"+strconv.Itoa(id), "points", points)
		}
	}
	for lost, node := range c.Nodes {
		setAll(10)
		s := w.NewSession()
		w.PassOf(s)
		node.Do(t, "SAVE")
		setAll(100)
		w.PassOf(s)
		node.Restart()
		w.Await("the cluster is up", func() bool { return strings.Contains(node.Do(t, "CLUSTER", "INFO").(string), "cluster_state:ok") })
		w.WantHalt(s)
		w.WantRows("SELECT DISTINCT score FROM player", "100")

		newer := 0
		for c.NodeOf("player:"+strconv.Itoa(newer)) == lost {
			newer++
		}
		w.Do("HSET", "player:"+strconv.Itoa(newer), "points", 101)
		if result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded {
			t.Fatalf("primary %d: the load says %+v", lost, result)
		}
		w.Pass()
		w.WantRows("SELECT score, count(*) FROM player GROUP BY score ORDER BY score", "100 29;101 1")
	}
}

func TestFlushOfOnePrimaryDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the losses of a cluster")
	c := flushtest.StartCluster(t)
	w := flushtest.NewWorld(t, c.Client, flushtest.ViewKeys()).CreatePosts()
	for round, node := range c.Nodes {
		s := w.NewSession()
		for day := range 10 {
			w.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.Await("the job goes on", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil && flushtest.QueryText(t, w.DB, "SELECT views FROM post WHERE id = 1") == strconv.Itoa(110+10*round)
		})
		node.Do(t, "FLUSHALL")
	}
	w.WantLosses("redis_emptied")

	// A script accepts the loss while no worker runs.
	for round, node := range c.Nodes {
		node.Do(t, "FLUSHALL")
		w.Must(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context()))
		for day := range 10 {
			w.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.Pass()
		w.WantRows("SELECT views FROM post WHERE id = 1", strconv.Itoa(110+10*(len(c.Nodes)+round)))
	}
}

// backUpTables copies tables, and returns the function that brings their rows back.
func backUpTables(w *flushtest.World, tables ...string) (restore func()) {
	w.T.Helper()
	for _, table := range tables {
		storetest.Exec(w.T, w.DB, "CREATE TABLE backup_"+table+" AS SELECT * FROM "+table)
	}
	return func() {
		for _, table := range tables {
			storetest.Exec(w.T, w.DB, "DELETE FROM "+table)
			storetest.Exec(w.T, w.DB, "INSERT INTO "+table+" SELECT * FROM backup_"+table)
		}
	}
}

func TestRestoredDatabaseGetsAllKeysAgain(t *testing.T) {
	t.Parallel()
	events := flush.Mapping{
		Keys: "events:{id}", Source: flush.Streams, Table: "event", Create: true, Key: []flush.Column{{Name: "stream", Field: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "entry", Field: "id", Type: flush.Text}, {Name: "what", Type: flush.Text}},
	}
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		restore := backUpTables(w, "lockkeeper_fence", "player", "board", "event")
		w.SetMarked("player:1", "name", "Ann")
		w.Do("ZADD", "board", 10, "ann")
		w.DoMarked("events:1", "XADD", "1-1", "what", "login")
		w.PassOf(s)
		for _, goOn := range []func(){
			func() { w.SetMarked("player:2", "name", "Bob"); _, _ = s.Pass(t.Context()) }, // its transaction finds it
			func() { s = w.NewSession() },
		} {
			restore()
			goOn()
			w.PassOf(s)
			w.WantRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
			w.WantRows(flushtest.SelectPoints, "ann 10")
			w.WantRows("SELECT what FROM event", "login")
		}
		w.WantLosses("database")
		if w.ReadStatus().Rewriting {
			t.Error("the status still says that keys are written again")
		}
	}, flushtest.Players(), flushtest.Leaderboard(), events)
}

func TestDrainNoticesARestoredDatabase(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t))
	w.StartWorker("one", w.Sink, nil)
	w.AwaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	restore := backUpTables(w, "player", "lockkeeper_fence")
	w.SetMarked("player:1", "name", "Ann")
	w.AwaitStatus("it is flushed", flushtest.IsFlushed)
	restore()
	w.Must(w.NewEngine(w.Conn, nil).AwaitScans(t.Context()))
	w.AwaitStatus("it is flushed", flushtest.IsFlushed)
	w.WantRows(flushtest.SelectPlayers, "1 Ann -")
}
