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
func restartFromSnapshot(env *flushtest.Env, server *redistest.Server, s *flush.Session) {
	env.T.Helper()
	env.Do("ZADD", "board", 10, "ann")
	env.RunPassWith(s)
	env.Do("SAVE")
	env.Do("ZADD", "board", 100, "ann")
	env.RunPassWith(s)
	server.Restart()
	env.Do("ZADD", "board", 1, "bob")
}

func TestSnapshotTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	for name, way := range map[string]struct {
		goOn func(env *flushtest.Env)
		rows string
	}{
		"load":         {func(env *flushtest.Env) { env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }, "ann 100;bob 1"},
		"accept empty": {(*flushtest.Env).AcceptEmpty, "ann 10;bob 1"},
		"accept restored": {func(env *flushtest.Env) {
			env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(env.T.Context()))
		}, "ann 10;bob 1"},
		"config": {func(env *flushtest.Env) { env.Config.AcceptEmpty = true }, "ann 10;bob 1"},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
			s := env.NewSession()
			restartFromSnapshot(env, server, s)
			isEmptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
			assert.True(t, isEmptied, "before a worker has noticed it, IsEmptied is false", err)
			env.RequireHalted(s)
			env.RequireHalted(env.NewSession())
			env.AssertRows(flushtest.SelectPoints, "ann 100")
			assert.True(t, env.ReadStatus().Emptied.GoneBack, "the status does not say that Redis has gone back")
			way.goOn(env)
			env.RunPass()
			env.AssertRows(flushtest.SelectPoints, way.rows)

			server.Restart() // the same snapshot comes back
			env.Config.AcceptEmpty = false
			env.RequireHalted(env.NewSession())
		})
	}
}

func TestSnapshotOnEachDatabase(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		server := redistest.Start(t)
		env := flushtest.NewEnvOn(t, database, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
		restartFromSnapshot(env, server, env.NewSession())
		// no worker has noticed it
		result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		assert.True(t, result.HoldEnded, result)
		env.RunPass()
		env.AssertRows(flushtest.SelectPoints, "ann 100;bob 1")
	})
}

// A key that returns to the value of its old digest has changed all the same.
func TestSnapshotBringsBackNoDigest(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	restartFromSnapshot(env, server, env.NewSession())
	env.Do("ZREM", "board", "bob")
	env.Do("ZADD", "board", 100, "ann")
	env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	env.Do("ZADD", "board", 10, "ann")
	env.RunPass()
	env.AssertRows(flushtest.SelectPoints, "ann 10")
}

// Only an operator may have entries written twice.
func TestLoadAfterASnapshotDoublesNoEntry(t *testing.T) {
	t.Parallel()
	for name, goOn := range map[string]func(env *flushtest.Env){
		"load":   func(env *flushtest.Env) { env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) },
		"config": func(env *flushtest.Env) { env.Config.AcceptEmpty = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
			s := env.NewSession()
			env.Do("ZADD", "board", 10, "ann")
			env.RunPassWith(s)
			env.Do("RPUSH", "log", "a")
			env.Do("SAVE")
			env.Do("ZADD", "board", 100, "ann")
			env.RunPassWith(s)
			server.Restart()
			env.RequireHalted(s)
			goOn(env)
			if _, err := env.NewSession().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
				t.Errorf("the pass returned %v, want ErrRestored", err)
			}
			env.AssertRows(flushtest.SelectLines, "a")
		})
	}
}

func TestRestartWithAllDataHaltsNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	s := env.NewSession()
	for points := range 3 {
		env.Do("ZADD", "board", points, "ann")
		env.Do("RPUSH", "log", points)
		env.RunPassWith(s)
		env.Do("SAVE")
		env.RunPassWith(s) // an idle worker moves no position
		env.RunPass()
		server.Restart()
		s = env.NewSession()
	}
	env.RunPassWith(s)
	env.AssertRows(flushtest.SelectPoints, "ann 2")
	env.AssertLosses()
}

// A promoted replica keeps the ID of its former primary: https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	for _, losesWrites := range []bool{true, false} {
		t.Run(fmt.Sprint("loses writes: ", losesWrites), func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, primary.Addr())
			env := flushtest.NewEnv(t, flushtest.NewClient(t, proxy.Addr()), flushtest.Leaderboard())
			redistest.WaitFor(t, "the replica is not new", func() bool { // Redis 6 shows only by its age that it was a replica
				info := replica.Do(t, "INFO").(string)
				return strings.Contains(info, "total_net_repl_input_bytes") || !strings.Contains(info, "uptime_in_days:0") ||
					!slices.ContainsFunc([]string{"0", "1"}, func(n string) bool { return strings.Contains(info, "uptime_in_seconds:"+n+"\r") })
			})
			s := env.NewSession()
			env.Do("ZADD", "board", 10, "ann")
			env.RunPassWith(s)
			primary.Do(t, "SET", "replicated", "1")
			redistest.WaitFor(t, "the replica has all writes", func() bool { return replica.Do(t, "EXISTS", "replicated") == int64(1) })
			replica.Do(t, "REPLICAOF", "NO", "ONE")
			if losesWrites {
				env.Do("ZADD", "board", 11, "ann")
				env.RunPassWith(s)
			}
			proxy.Redirect(replica.Addr())
			primary.Kill()
			env.Do("ZADD", "board", 1, "bob")
			env.RunPassWith(s)
			env.RunPass()
			env.AssertRows(flushtest.SelectPoints, "ann 10;bob 1")
			if losesWrites {
				env.AssertLosses("redis_writes")
			} else {
				env.AssertLosses()
			}
		})
	}
}

// Since Redis 7, a primary that starts from a snapshot keeps its former replication ID, as a promoted replica does.
func TestSnapshotOfAReplicatedPrimaryIsNoFailover(t *testing.T) {
	t.Parallel()
	primary, _ := redistest.StartReplicated(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, primary.Addr()), flushtest.Leaderboard())
	s := env.NewSession()
	restartFromSnapshot(env, primary, s)
	env.RequireHalted(s)
}

func TestRollbackOfOnePrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restarts of a cluster")
	c := flushtest.StartCluster(t)
	m := flushtest.Players()
	m.Follow = true
	env := flushtest.NewEnv(t, c.Client, m)
	setAll := func(points int) {
		for id := range 30 {
			env.Do("HSET", "player:"+strconv.Itoa(id), "points", points)
		}
	}
	for lost, node := range c.Nodes {
		setAll(10)
		s := env.NewSession()
		env.RunPassWith(s)
		node.Do(t, "SAVE")
		setAll(100)
		env.RunPassWith(s)
		c.RestartNode(t, node)
		env.RequireHalted(s)
		env.AssertRows("SELECT DISTINCT score FROM player", "100")

		newer := 0
		for c.NodeOf("player:"+strconv.Itoa(newer)) == lost {
			newer++
		}
		env.Do("HSET", "player:"+strconv.Itoa(newer), "points", 101)
		if result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}); !result.HoldEnded {
			t.Fatalf("primary %d: the load says %+v", lost, result)
		}
		env.RunPass()
		env.AssertRows("SELECT score, count(*) FROM player GROUP BY score ORDER BY score", "100 29;101 1")
	}
}

// A server with appendonly starts from that file, which can lack a second:
// https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
func TestPowerCutIsReported(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	s := env.NewSession()
	env.Do("ZADD", "board", 10, "ann")
	env.RunPassWith(s)
	env.Do("CONFIG", "SET", "appendonly", "no") // the file lacks what follows
	env.Do("ZADD", "board", 11, "ann")
	env.RunPassWith(s)
	server.Kill()
	server.Restart()
	env.Do("ZADD", "board", 500, "bob")
	env.RunPass()
	env.AssertRows(flushtest.SelectPoints, "ann 10;bob 500")
	env.AssertLosses("redis_writes")
	env.AssertContains(env.ReadStatus().Losses[0].Text, "; the job goes on, and some rows are newer than their keys until these change") // also a log message
}

// To restore a snapshot, an operator starts Redis without its append-only file, and turns that on again.
func TestRestoredSnapshotIsNoPowerCut(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	restartFromSnapshot(env, server, env.NewSession())
	env.Do("CONFIG", "SET", "appendonly", "yes")
	env.RequireHalted(env.NewSession())
	if t := env.Load(flush.LoadOptions{DryRun: true}).Tables[0]; t.Lower != 90 || t.Higher != 0 {
		env.T.Errorf("the dry run says %+v", t)
	}
}
