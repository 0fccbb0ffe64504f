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
	w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
	e := w.NewEngine(w.Conn, nil)
	for _, line := range []string{"a", "b", "c"} {
		w.Do("RPUSH", "log", line)
		w.RunPassWith(w.Begin(e))
		w.Do("FLUSHDB")
	}
	w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context())) // as a script does
	w.Do("RPUSH", "log", "d")
	w.RunPassWith(w.Begin(e))
	w.AssertRows(flushtest.SelectLines, "a;b;c;d")

	w.RequireNoError(e.Pause(t.Context(), flush.Pause{Reason: "a migration"}))
	w.Do("FLUSHDB")
	if _, err := w.Begin(e).Pass(t.Context()); !errors.Is(err, flush.ErrPaused) || errors.Is(err, flush.ErrEmptied) {
		t.Errorf("the pause has not outlasted FLUSHDB: %v", err)
	}
	w.AssertLosses("redis_emptied")

	server.Restart() // a new worker knows only that the job was paused
	w.RequireHalted(w.NewSession())
}

// A new process can't know what FLUSHDB has erased. It goes on only if the database knows it as it is.
func TestFlushDBHidesNoEditAndNoPause(t *testing.T) {
	t.Parallel()
	for name, next := range map[string]func(w *flushtest.Env) *flushtest.Env{
		"an edit": func(w *flushtest.Env) *flushtest.Env {
			w.EditMappings(flushtest.ViewTotals("views:{id}", true, false))
			return w
		},
		"a pause": func(w *flushtest.Env) *flushtest.Env {
			w.RequireNoError(w.NewEngine(w.Conn, nil).Pause(w.T.Context(), flush.Pause{Table: "post", Reason: "a migration"}))
			w.RunPass()
			return w
		},
		"nothing": func(w *flushtest.Env) *flushtest.Env { return w },
	} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewEnv(t, flushtest.NewClient(t, redistest.Start(t).Addr()), flushtest.ViewTotals("views:{id}", true, true)).CreatePosts()
			w.RunPass()
			w = next(w)
			w.Do("FLUSHDB")
			w.Do("INCR", "views:1")
			if name == "nothing" {
				w.RunPass()
				w.AssertRows(flushtest.SelectViews, "101;200;300")
				return
			}
			w.RequireHalted(w.NewSession())
			w.AssertRows(flushtest.SelectViews, "100;200;300")
		})
	}
}

func TestFlushOfOnePrimaryDoesNotHaltAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the losses of a cluster")
	c := flushtest.StartCluster(t)
	w := flushtest.NewEnv(t, c.Client, flushtest.ViewKeys()).CreatePosts()
	for round, node := range c.Nodes {
		s := w.NewSession()
		for day := range 10 {
			w.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.WaitFor("the job goes on", func() bool {
			_, err := s.Pass(t.Context())
			return err == nil && flushtest.QueryText(t, w.DB, "SELECT views FROM post WHERE id = 1") == strconv.Itoa(110+10*round)
		})
		node.Do(t, "FLUSHALL")
	}
	w.AssertLosses("redis_emptied")

	// A script accepts the loss while no worker runs.
	for round, node := range c.Nodes {
		node.Do(t, "FLUSHALL")
		w.RequireNoError(w.NewEngine(w.Conn, nil).AcceptEmpty(t.Context()))
		for day := range 10 {
			w.Do("INCR", fmt.Sprintf("views:%d:1", day))
		}
		w.RunPass()
		w.AssertRows("SELECT views FROM post WHERE id = 1", strconv.Itoa(110+10*(len(c.Nodes)+round)))
	}
}

func TestEmptyRestartOfAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(w *flushtest.Env)
		halts   bool
	}{
		"no data":                        {func(*flushtest.Env) {}, false},
		"a snapshot from before the job": {func(w *flushtest.Env) { w.Do("SET", "other", 1); w.Do("SAVE") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
			c.prepare(w)
			w.Do("RPUSH", "log", "a")
			w.RunPass()
			server.Restart()
			w.Do("RPUSH", "log", "b")
			if c.halts || !strings.Contains(fmt.Sprint(w.Do("INFO", "persistence")), "rdb_last_load_keys_loaded") {
				w.RequireHalted(w.NewSession())
				return
			}
			w.RunPass()
			w.AssertRows(flushtest.SelectLines, "a;b")
			w.AssertLosses("redis_emptied")

			w.Do("DEL", w.Keys().Control) // no restart explains this
			w.RequireHalted(w.NewSession())
		})
	}
}

func TestEmptyRestartAcceptsNoRestore(t *testing.T) {
	t.Parallel()
	for _, isSameProcess := range []bool{true, false} {
		server := redistest.Start(t)
		w := flushtest.NewEnv(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
		loseCommits(w)
		wantRestored(w, flush.Gap{Older: "database", Entries: 2})
		e := w.NewEngine(w.Conn, nil)
		_, _ = w.Begin(e).Pass(t.Context()) // it finds the halt
		server.Restart()
		if !isSameProcess {
			e = w.NewEngine(w.Conn, nil)
		}
		w.Do("RPUSH", "log", "e")
		w.RequireHalted(w.Begin(e))
		w.AssertRows(flushtest.SelectLines, "a")
	}
}

func TestEmptyRestartOfAPrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that write a witness to each slot")
	c := flushtest.StartCluster(t)
	w := flushtest.NewEnv(t, c.Client, flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.RunPass()
	lines := "a"
	for _, node := range c.Nodes {
		c.RestartNode(t, node)
		w.Do("RPUSH", "log", "b")
		w.RunPass()
		lines += ";b"
		w.AssertRows(flushtest.SelectLines, lines)
	}
	w.AssertLosses("redis_emptied")
}
