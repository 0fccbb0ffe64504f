package guard_test

import (
	"errors"
	"fmt"
	"strconv"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/testcost"
)

func TestFlushDBDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
	e := env.NewEngine(env.Conn, nil)
	for _, line := range []string{"a", "b", "c"} {
		env.Do("RPUSH", "log", line)
		env.RunPassWith(env.Begin(e))
		env.Do("FLUSHDB")
	}
	env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptEmpty(t.Context())) // as a script does
	env.Do("RPUSH", "log", "d")
	env.RunPassWith(env.Begin(e))
	env.AssertRows(flushtest.SelectLines, "a;b;c;d")

	env.RequireNoError(e.Pause(t.Context(), flush.Pause{Reason: "a migration"}))
	env.Do("FLUSHDB")
	if _, err := env.Begin(e).Pass(t.Context()); !errors.Is(err, flush.ErrPaused) || errors.Is(err, flush.ErrEmptied) {
		t.Errorf("the pause has not outlasted FLUSHDB: %v", err)
	}
	env.AssertLosses("redis_emptied")

	server.Restart() // a new worker knows only that the job was paused
	env.RequireHalted(env.NewSession())
}

// A new process can't know what FLUSHDB has erased. It goes on only if the database knows it as it is.
func TestFlushDBHidesNoEditAndNoPause(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(env *flushtest.Env) *flushtest.Env{
		"an edit": func(env *flushtest.Env) *flushtest.Env {
			env.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
			return env
		},
		"a pause": func(env *flushtest.Env) *flushtest.Env {
			env.RequireNoError(env.NewEngine(env.Conn, nil).Pause(env.T.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
			env.RunPass()
			return env
		},
		"nothing": func(env *flushtest.Env) *flushtest.Env { return env },
	} {
		t.Run(name, func(t *testing.T) {
			env := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
			env.RunPass()
			env = next(env)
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
	c := flushtest.StartCluster(t)
	env := flushtest.NewEnv(t, c.Client, flushtest.ViewKeys()).CreatePosts()
	for round, node := range c.Nodes {
		s := env.NewSession()
		for day := range 10 {
			env.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		env.WaitFor("the job goes on", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil && flushtest.QueryText(t, env.DB, "SELECT views FROM post WHERE id = 1") == strconv.Itoa(110+10*round)
		})
		node.Do(t, "FLUSHALL")
	}
	env.AssertLosses("redis_emptied")

	// A script accepts the loss while no worker runs.
	for round, node := range c.Nodes {
		node.Do(t, "FLUSHALL")
		env.RequireNoError(env.NewEngine(env.Conn, nil).AcceptEmpty(t.Context()))
		for day := range 10 {
			env.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		env.RunPass()
		env.AssertRows("SELECT views FROM post WHERE id = 1", strconv.Itoa(110+10*(len(c.Nodes)+round)))
	}
}

func TestEmptyRestartOfAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(env *flushtest.Env)
		halts   bool
	}{
		"no data":                        {func(*flushtest.Env) {}, false},
		"a snapshot from before the job": {func(env *flushtest.Env) { env.Do("SET", "other", 1); env.Do("SAVE") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
			c.prepare(env)
			env.Do("RPUSH", "log", "a")
			env.RunPass()
			server.Restart()
			env.Do("RPUSH", "log", "b")
			if c.halts || !strings.Contains(fmt.Sprint(env.Do("INFO", "persistence")), "rdb_last_load_keys_loaded") {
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
		server := redistest.Start(t)
		env := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
		loseCommits(env)
		wantRestored(env, flush.Gap{Older: "database", Entries: 2})
		e := env.NewEngine(env.Conn, nil)
		_, _ = env.Begin(e).Pass(t.Context()) // it finds the halt
		server.Restart()
		if !isSameProcess {
			e = env.NewEngine(env.Conn, nil)
		}
		env.Do("RPUSH", "log", "e")
		env.RequireHalted(env.Begin(e))
		env.AssertRows(flushtest.SelectLines, "a")
	}
}

func TestEmptyRestartOfAPrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that write a witness to each slot")
	c := flushtest.StartCluster(t)
	env := flushtest.NewEnv(t, c.Client, flushtest.LogQueue())
	env.Do("RPUSH", "log", "a")
	env.RunPass()
	lines := "a"
	for _, node := range c.Nodes {
		c.RestartNode(t, node)
		env.Do("RPUSH", "log", "b")
		env.RunPass()
		lines += ";b"
		env.AssertRows(flushtest.SelectLines, lines)
	}
	env.AssertLosses("redis_emptied")
}
