package guard_test

import (
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func loadFromDatabase(env *flushtest.Env) { env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase}) }

// restartFromSnapshot writes Ann's 10 points, saves them, writes 100, and restores the snapshot. Then Bob joins.
func restartFromSnapshot(env *flushtest.Env, server *redistest.Server, session *flush.Session) {
	env.T.Helper()
	env.Do("ZADD", "board", 10, "ann")
	env.RunPassWith(session)
	env.Do("SAVE")
	env.Do("ZADD", "board", 100, "ann")
	env.RunPassWith(session)
	server.Restart()
	env.Do("ZADD", "board", 1, "bob")
}

func TestRestoredSnapshotHaltsJobBeforeRevertingRows(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		resume func(env *flushtest.Env)
		rows   string
	}{
		"load":         {resume: loadFromDatabase, rows: "ann 100;bob 1"},
		"accept empty": {resume: (*flushtest.Env).AcceptEmpty, rows: "ann 10;bob 1"},
		"accept restored": {
			resume: func(env *flushtest.Env) {
				env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptRestored(env.T.Context()))
			},
			rows: "ann 10;bob 1",
		},
		"config": {resume: func(env *flushtest.Env) { env.Config.AcceptEmpty = true }, rows: "ann 10;bob 1"},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
			session := env.NewSession()

			restartFromSnapshot(env, server, session)
			isEmptied, err := env.NewEngine(env.Conn, nil).IsEmptied(t.Context(), env.Sink)
			assert.True(t, isEmptied, "IsEmptied must detect the restore before any worker does", err)
			env.RequireHalted(session)
			env.RequireHalted(env.NewSession())
			env.AssertRows(flushtest.SelectPoints, "ann 100")
			assert.True(t, env.ReadStatus().Emptied.GoneBack, "the status must report the restore")

			tt.resume(env)
			env.RunPass()
			env.AssertRows(flushtest.SelectPoints, tt.rows)

			server.Restart() // the same snapshot comes back
			env.Config.AcceptEmpty = false
			env.RequireHalted(env.NewSession())
		})
	}
}

func TestLoadDetectsRestoredSnapshotBeforeAnyWorker(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		server := redistest.Start(t)
		env := flushtest.NewEnvOn(t, database, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
		restartFromSnapshot(env, server, env.NewSession())

		result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		assert.True(t, result.HoldEnded, "the load must clear the halt", result)

		env.RunPass()
		env.AssertRows(flushtest.SelectPoints, "ann 100;bob 1")
	})
}

// A key that returns to the value of its old digest has still changed.
func TestDigestsFromRestoredSnapshotAreIgnored(t *testing.T) {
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

// Only an operator may decide to write entries twice.
func TestLoadAfterRestoredSnapshotDuplicatesNoEntry(t *testing.T) {
	t.Parallel()
	for name, resume := range map[string]func(env *flushtest.Env){
		"load":   loadFromDatabase,
		"config": func(env *flushtest.Env) { env.Config.AcceptEmpty = true },
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
			session := env.NewSession()
			env.Do("ZADD", "board", 10, "ann")
			env.RunPassWith(session)
			env.Do("RPUSH", "log", "a")
			env.Do("SAVE")
			env.Do("ZADD", "board", 100, "ann")
			env.RunPassWith(session)

			server.Restart()
			env.RequireHalted(session)

			resume(env)
			_, err := env.NewSession().Pass(t.Context())
			assert.ErrorIs(t, err, flush.ErrRestored)
			env.AssertRows(flushtest.SelectLines, "a")
		})
	}
}

func TestRestartWithAllDataHaltsNothing(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard(), flushtest.LogQueue())
	session := env.NewSession()

	for points := range 3 {
		env.Do("ZADD", "board", points, "ann")
		env.Do("RPUSH", "log", points)
		env.RunPassWith(session)
		env.Do("SAVE")
		env.RunPassWith(session) // an idle worker moves no position
		env.RunPass()
		server.Restart()
		session = env.NewSession()
	}
	env.RunPassWith(session)

	env.AssertRows(flushtest.SelectPoints, "ann 2")
	env.AssertLosses()
}

// A promoted replica keeps the ID of its former primary:
// https://redis.io/docs/latest/operate/oss_and_stack/management/replication/
func TestFailoverIsReported(t *testing.T) {
	t.Parallel()
	for _, losesWrites := range []bool{true, false} {
		t.Run(fmt.Sprint("loses writes: ", losesWrites), func(t *testing.T) {
			primary, replica := redistest.StartReplicated(t)
			proxy := redistest.NewProxy(t, primary.Addr())
			env := flushtest.NewEnv(t, flushtest.NewClient(t, proxy.Addr()), flushtest.Leaderboard())
			redistest.WaitFor(t, "the replica is not new", func() bool {
				// On Redis 6, only the uptime distinguishes a former replica from a restarted server.
				info := replica.Do(t, "INFO").(string)
				justStarted := strings.Contains(info, "uptime_in_days:0") &&
					(strings.Contains(info, "uptime_in_seconds:0\r") || strings.Contains(info, "uptime_in_seconds:1\r"))
				return strings.Contains(info, "total_net_repl_input_bytes") || !justStarted
			})
			session := env.NewSession()
			env.Do("ZADD", "board", 10, "ann")
			env.RunPassWith(session)
			primary.Do(t, "SET", "replicated", "1")
			redistest.WaitFor(t, "the replica has all writes", func() bool {
				return replica.Do(t, "EXISTS", "replicated") == int64(1)
			})

			replica.Do(t, "REPLICAOF", "NO", "ONE")
			if losesWrites {
				env.Do("ZADD", "board", 11, "ann")
				env.RunPassWith(session)
			}
			proxy.Redirect(replica.Addr())
			primary.Kill()
			env.Do("ZADD", "board", 1, "bob")
			env.RunPassWith(session)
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
	session := env.NewSession()

	restartFromSnapshot(env, primary, session)

	env.RequireHalted(session)
}

func TestRollbackOfOnePrimaryHaltsJobUntilLoad(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restarts of a cluster")
	cluster := flushtest.StartCluster(t)
	m := flushtest.Players()
	m.Follow = true
	env := flushtest.NewEnv(t, cluster.Client, m)
	setAll := func(points int) {
		for id := range 30 {
			env.Do("HSET", "player:"+strconv.Itoa(id), "points", points)
		}
	}

	for lost, node := range cluster.Nodes {
		setAll(10)
		session := env.NewSession()
		env.RunPassWith(session)
		node.Do(t, "SAVE")
		setAll(100)
		env.RunPassWith(session)

		cluster.RestartNode(t, node)
		env.RequireHalted(session)
		env.AssertRows("SELECT DISTINCT score FROM player", "100")

		newer := 0
		for cluster.NodeOf("player:"+strconv.Itoa(newer)) == lost {
			newer++
		}
		env.Do("HSET", "player:"+strconv.Itoa(newer), "points", 101)
		result := env.Load(flush.LoadOptions{Prefer: flush.PreferDatabase})
		require.True(t, result.HoldEnded, "the load must clear the halt", lost, result)
		env.RunPass()
		env.AssertRows("SELECT score, count(*) FROM player GROUP BY score ORDER BY score", "100 29;101 1")
	}
}

// Redis starts from its append-only file, which can lack the last second of writes:
// https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
func TestPowerCutIsReported(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())
	session := env.NewSession()
	env.Do("ZADD", "board", 10, "ann")
	env.RunPassWith(session)

	env.Do("CONFIG", "SET", "appendonly", "no") // the file lacks what follows
	env.Do("ZADD", "board", 11, "ann")
	env.RunPassWith(session)
	server.Kill()
	server.Restart()
	env.Do("ZADD", "board", 500, "bob")
	env.RunPass()

	env.AssertRows(flushtest.SelectPoints, "ann 10;bob 500")
	env.AssertLosses("redis_writes")
	const want = "; the job goes on, and some rows are newer than their keys until these change" // also a log message
	assert.Contains(t, env.ReadStatus().Losses[0].Text, want)
}

// To restore a snapshot, an operator starts Redis without its append-only file, and turns that on again.
func TestRestoredSnapshotIsNoPowerCut(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.Leaderboard())

	restartFromSnapshot(env, server, env.NewSession())
	env.Do("CONFIG", "SET", "appendonly", "yes")

	env.RequireHalted(env.NewSession())
	dryRun := env.Load(flush.LoadOptions{DryRun: true}).Tables[0]
	assert.Equal(t, dryRun.Lower, 100-10)
	assert.Equal(t, dryRun.Higher, 0)
}
