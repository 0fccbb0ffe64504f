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
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestFlushDBDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
	engine := env.NewEngine(env.Conn, nil)

	for _, line := range []string{"a", "b", "c"} {
		env.Do("RPUSH", "log", line)
		env.RunPassWith(env.Begin(engine))
		env.Do("FLUSHDB")
	}
	env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptEmpty(t.Context())) // as a script does
	env.Do("RPUSH", "log", "d")
	env.RunPassWith(env.Begin(engine))
	env.AssertRows(flushtest.SelectLines, "a;b;c;d")

	env.RequireNoError(engine.Pause(t.Context(), flush.Pause{Reason: "a migration"}))
	env.Do("FLUSHDB")
	_, err := env.Begin(engine).Pass(t.Context())
	assert.ErrorIs(t, err, flush.ErrPaused, "the pause must survive FLUSHDB")
	assert.NotErrorIs(t, err, flush.ErrEmptied)
	env.AssertLosses("redis_emptied")

	server.Restart() // a new worker knows only that the job was paused
	env.RequireHalted(env.NewSession())
}

// A new process can't know what FLUSHDB erased. It continues only if the database shows no edit and no pause.
func TestFlushDBHidesNoEditAndNoPause(t *testing.T) {
	t.Parallel()
	for name, change := range map[string]func(env *flushtest.Env){
		"an edit": func(env *flushtest.Env) { env.EditMappings(flushtest.LatestViews("views:{id}")) },
		"a pause": func(env *flushtest.Env) {
			pause := flush.Pause{Table: "post", Reason: "a migration"}
			env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(env.T.Context(), pause))
			env.RunPass()
		},
		"nothing": func(*flushtest.Env) {},
	} {
		t.Run(name, func(t *testing.T) {
			rdb := flushtest.NewClient(t, redistest.Start(t).Addr())
			env := flushtest.NewEnv(t, rdb, flushtest.ViewIncrements("views:{id}")).CreatePosts()
			env.RunPass()

			change(env)
			env.Do("FLUSHDB")
			env.Do("INCR", "views:1")

			if name == "nothing" {
				env.RunPass()
				env.AssertRows(flushtest.SelectViews, "101;200;300")
				return
			}
			env.RequireHalted(env.NewSession())
			env.AssertRows(flushtest.SelectViews, "100;200;300")
		})
	}
}

func TestFlushOfOnePrimaryDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the losses of a cluster")
	cluster := flushtest.StartCluster(t)
	env := flushtest.NewEnv(t, cluster.Client, flushtest.ViewKeys()).CreatePosts()
	const initialViews, days = 100, 10
	const selectViews = "SELECT views FROM post WHERE id = 1"

	for round, node := range cluster.Nodes {
		session := env.NewSession()
		for day := range days {
			env.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		env.WaitFor("the job continues", func() bool {
			_, err := session.Pass(t.Context())
			return err == nil && flushtest.QueryText(t, env.DB, selectViews) == strconv.Itoa(initialViews+days*(round+1))
		})
		node.Do(t, "FLUSHALL")
	}
	env.AssertLosses("redis_emptied")

	// A script accepts the loss while no worker runs.
	for round, node := range cluster.Nodes {
		node.Do(t, "FLUSHALL")
		env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptEmpty(t.Context()))
		for day := range days {
			env.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		env.RunPass()
		env.AssertRows(selectViews, strconv.Itoa(initialViews+days*(len(cluster.Nodes)+round+1)))
	}
}

func TestRestartHaltsTakeOnlyJobUnlessRedisStartsEmpty(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		prepare func(env *flushtest.Env)
		halts   bool
	}{
		"no data": {prepare: func(*flushtest.Env) {}},
		"a snapshot from before the job": {
			prepare: func(env *flushtest.Env) {
				env.Do("SET", "other", 1)
				env.Do("SAVE")
			},
			halts: true,
		},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
			tt.prepare(env)
			env.Do("RPUSH", "log", "a")
			env.RunPass()

			server.Restart()
			env.Do("RPUSH", "log", "b")

			if tt.halts || !strings.Contains(fmt.Sprint(env.Do("INFO", "persistence")), "rdb_last_load_keys_loaded") {
				env.RequireHalted(env.NewSession())
				return
			}
			env.RunPass()
			env.AssertRows(flushtest.SelectLines, "a;b")
			env.AssertLosses("redis_emptied")

			env.Do("DEL", env.Keys().Control) // no restart explains this
			env.RequireHalted(env.NewSession())
		})
	}
}

func TestEmptyRestartAcceptsNoRestore(t *testing.T) {
	t.Parallel()
	for _, isSameProcess := range []bool{true, false} {
		t.Run(fmt.Sprint("isSameProcess=", isSameProcess), func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
			loseCommits(env)
			assertTakesHalt(env, flush.Gap{Older: "database", Entries: 2})
			engine := env.NewEngine(env.Conn, nil)
			_, _ = env.Begin(engine).Pass(t.Context()) // it finds the halt

			server.Restart()
			if !isSameProcess {
				engine = env.NewEngine(env.Conn, nil)
			}
			env.Do("RPUSH", "log", "e")

			env.RequireHalted(env.Begin(engine))
			env.AssertRows(flushtest.SelectLines, "a")
		})
	}
}

func TestEmptyRestartOfPrimaryDoesNotHaltTakeOnlyJob(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that write a canary key to each slot")
	cluster := flushtest.StartCluster(t)
	env := flushtest.NewEnv(t, cluster.Client, flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")
	env.RunPass()

	lines := "a"
	for _, node := range cluster.Nodes {
		cluster.RestartNode(t, node)
		env.Do("RPUSH", "log", "b")
		env.RunPass()
		lines += ";b"
		env.AssertRows(flushtest.SelectLines, lines)
	}

	env.AssertLosses("redis_emptied")
}
