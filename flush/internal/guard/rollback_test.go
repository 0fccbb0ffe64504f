package guard_test

import (
	"errors"
	"fmt"
	"slices"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

// restartFromSnapshot writes Ann's 10 points, saves them, writes 100, and brings back the snapshot. Then Bob joins.
func restartFromSnapshot(w *flushtest.Env, server *redistest.Server, s *flush.Session) {
	w.T.Helper()
	w.Do("ZADD", "board", 10, "ann")
	w.RunPassWith(s)
	w.Do("SAVE")
	w.Do("ZADD", "board", 100, "ann")
	w.RunPassWith(s)
	server.Restart()
	w.Do("ZADD", "board", 1, "bob")
}

func TestSnapshotTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		goOn func(w *flushtest.Env)
		rows string
	}{
		"load":            {func(w *flushtest.Env) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }, "ann 100;bob 1"},
		"accept empty":    {(*flushtest.Env).AcceptEmpty, "ann 10;bob 1"},
		"accept restored": {func(w *flushtest.Env) { w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptRestored(w.T.Context())) }, "ann 10;bob 1"},
		"config":          {func(w *flushtest.Env) { w.Config.AcceptEmpty = true }, "ann 10;bob 1"},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
			s := w.NewSession()
			restartFromSnapshot(w, server, s)
			isEmptied, err := w.NewEngine(w.Conn, nil).IsEmptied(t.Context(), w.Sink)
			assert.True(t, isEmptied, "before a worker has noticed it, IsEmptied is false", err)
			w.RequireHalted(s)
			w.RequireHalted(w.NewSession())
			w.AssertRows(flushtest.SelectPoints, "ann 100")
			assert.True(t, w.ReadStatus().Emptied.GoneBack, "the status does not say that Redis has gone back")
			way.goOn(w)
			w.RunPass()
			w.AssertRows(flushtest.SelectPoints, way.rows)

			server.Restart() // the same snapshot comes back
			w.Config.AcceptEmpty = false
			w.RequireHalted(w.NewSession())
		})
	}
}

func TestSnapshotOnEachDatabase(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, p storetest.Database) {
		server := redistest.Start(t)
		w := flushtest.NewEnvOn(t, p, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
		restartFromSnapshot(w, server, w.NewSession())
		// no worker has noticed it
		result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		assert.True(t, result.HoldEnded, result)
		w.RunPass()
		w.AssertRows(flushtest.SelectPoints, "ann 100;bob 1")
	})
}

// A key that returns to the value of its old digest has changed all the same.
func TestSnapshotBringsBackNoDigest(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	restartFromSnapshot(w, server, w.NewSession())
	w.Do("ZREM", "board", "bob")
	w.Do("ZADD", "board", 100, "ann")
	w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.Do("ZADD", "board", 10, "ann")
	w.RunPass()
	w.AssertRows(flushtest.SelectPoints, "ann 10")
}

// Only an operator may have entries written twice.
func TestLoadAfterASnapshotDoublesNoEntry(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(w *flushtest.Env){
		"load":   func(w *flushtest.Env) { w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) },
		"config": func(w *flushtest.Env) { w.Config.AcceptEmpty = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
			s := w.NewSession()
			w.Do("ZADD", "board", 10, "ann")
			w.RunPassWith(s)
			w.Do("RPUSH", "log", "a")
			w.Do("SAVE")
			w.Do("ZADD", "board", 100, "ann")
			w.RunPassWith(s)
			server.Restart()
			w.RequireHalted(s)
			goOn(w)
			if _, err := w.NewSession().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
				t.Errorf("the pass returned %v, want ErrRestored", err)
			}
			w.AssertRows(flushtest.SelectLines, "a")
		})
	}
}

func TestRestartWithAllDataHaltsNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	s := w.NewSession()
	for points := range 3 {
		w.Do("ZADD", "board", points, "ann")
		w.Do("RPUSH", "log", points)
		w.RunPassWith(s)
		w.Do("SAVE")
		w.RunPassWith(s) // an idle worker moves no position
		w.RunPass()
		server.Restart()
		s = w.NewSession()
	}
	w.RunPassWith(s)
	w.AssertRows(flushtest.SelectPoints, "ann 2")
	w.AssertLosses()
}

// A promoted replica keeps the ID of its former primary: https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	for _, losesWrites := range []bool{true, false} {
		t.Run(fmt.Sprint("loses writes: ", losesWrites), func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, primary.Addr())
			w := flushtest.NewEnv(t, flushtest.NewClient(t, proxy.Addr()), flushtest.Leaderboard())
			redistest.WaitFor(t, "the replica is not new", func() bool { // Redis 6 shows only by its age that it was a replica
				info := replica.Do(t, "INFO").(string)
				return strings.Contains(info, "total_net_repl_input_bytes") || !strings.Contains(info, "uptime_in_days:0") ||
					!slices.ContainsFunc([]string{"0", "1"}, func(n string) bool { return strings.Contains(info, "uptime_in_seconds:"+n+"\r") })
			})
			s := w.NewSession()
			w.Do("ZADD", "board", 10, "ann")
			w.RunPassWith(s)
			primary.Do(t, "SET", "replicated", "1")
			redistest.WaitFor(t, "the replica has all writes", func() bool { return replica.Do(t, "EXISTS", "replicated") == int64(1) })
			replica.Do(t, "REPLICAOF", "NO", "ONE")
			if losesWrites {
				w.Do("ZADD", "board", 11, "ann")
				w.RunPassWith(s)
			}
			proxy.Redirect(replica.Addr())
			primary.Kill()
			w.Do("ZADD", "board", 1, "bob")
			w.RunPassWith(s)
			w.RunPass()
			w.AssertRows(flushtest.SelectPoints, "ann 10;bob 1")
			if losesWrites {
				w.AssertLosses("redis_writes")
			} else {
				w.AssertLosses()
			}
		})
	}
}

// Since Redis 7, a primary that starts from a snapshot keeps its former replication ID, as a promoted replica does.
func TestSnapshotOfAReplicatedPrimaryIsNoFailover(t *testing.T) {
	t.Parallel()
	primary, _ := redistest.StartReplicated(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, primary.Addr()), flushtest.Leaderboard())
	s := w.NewSession()
	restartFromSnapshot(w, primary, s)
	w.RequireHalted(s)
}

func TestRollbackOfOnePrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restarts of a cluster")
	c := flushtest.StartCluster(t)
	m := flushtest.Players()
	m.Follow = true
	w := flushtest.NewEnv(t, c.Client, m)
	setAll := func(points int) {
		for id := range 30 {
			w.Do("HSET", "player:"+strconv.Itoa(id), "points", points)
		}
	}
	for lost, node := range c.Nodes {
		setAll(10)
		s := w.NewSession()
		w.RunPassWith(s)
		node.Do(t, "SAVE")
		setAll(100)
		w.RunPassWith(s)
		c.RestartNode(t, node)
		w.RequireHalted(s)
		w.AssertRows("SELECT DISTINCT score FROM player", "100")

		newer := 0
		for c.NodeOf("player:"+strconv.Itoa(newer)) == lost {
			newer++
		}
		w.Do("HSET", "player:"+strconv.Itoa(newer), "points", 101)
		if result := w.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded {
			t.Fatalf("primary %d: the load says %+v", lost, result)
		}
		w.RunPass()
		w.AssertRows("SELECT score, count(*) FROM player GROUP BY score ORDER BY score", "100 29;101 1")
	}
}

// A server with appendonly starts from that file, which can lack a second:
// https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
func TestPowerCutIsReported(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	s := w.NewSession()
	w.Do("ZADD", "board", 10, "ann")
	w.RunPassWith(s)
	w.Do("CONFIG", "SET", "appendonly", "no") // the file lacks what follows
	w.Do("ZADD", "board", 11, "ann")
	w.RunPassWith(s)
	server.Kill()
	server.Restart()
	w.Do("ZADD", "board", 500, "bob")
	w.RunPass()
	w.AssertRows(flushtest.SelectPoints, "ann 10;bob 500")
	w.AssertLosses("redis_writes")
	w.AssertContains(w.ReadStatus().Losses[0].Text, "; the job goes on, and some rows are newer than their keys until these change") // also a log message
}

// To restore a snapshot, an operator starts Redis without its append-only file, and turns that on again.
func TestRestoredSnapshotIsNoPowerCut(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	restartFromSnapshot(w, server, w.NewSession())
	w.Do("CONFIG", "SET", "appendonly", "yes")
	w.RequireHalted(w.NewSession())
	if t := w.Load(flush.LoadOptions{DryRun: true}).Tables[0]; t.Lower != 90 || t.Higher != 0 {
		w.T.Errorf("the dry run says %+v", t)
	}
}
