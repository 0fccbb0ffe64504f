package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// mariadb-dump makes a table, and fills it with a later statement. A row that a worker adds in between ends the restore.
func TestWorkerLeavesATableToItsDump(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.Do("RPUSH", "log", "a")
		s := w.NewSession()
		w.PassOf(s)
		w.Exec("CREATE TABLE dump AS SELECT * FROM lockkeeper_fence", "DELETE FROM lockkeeper_fence")
		w.Do("RPUSH", "log", "b")
		if _, err := s.Pass(t.Context()); err == nil {
			t.Error("a pass has succeeded without a claim")
		}
		if _, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(100)); !errors.Is(err, flush.ErrOtherDatabase) {
			t.Errorf("a term has begun with %v", err)
		}
		w.Exec("INSERT INTO lockkeeper_fence SELECT * FROM dump")
		w.Pass()
		w.WantRows(flushtest.SelectLines, "a;b")
	}, flushtest.LogQueue())
}

// pg_restore adds the keys after all rows: https://www.postgresql.org/docs/current/app-pgdump.html, --section.
func TestOwnTableWithoutItsKey(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.Pass()
		for _, table := range []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"} {
			w.Exec("CREATE TABLE dump AS SELECT * FROM "+table, "DROP TABLE "+table, "ALTER TABLE dump RENAME TO "+table)
			if table == "lockkeeper_fence" && !w.Place.IsMySQL() {
				w.Do("HDEL", w.Keys().Control, "commit") // so the worker has to make sure that there is a checkpoint
				if _, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(2)); !strings.Contains(fmt.Sprint(err), "lacks its primary key") {
					t.Errorf("a term has begun with %v", err)
				}
			}
			_, remedy, isNoticed := strings.Cut(fmt.Sprint(w.Sink.Migrate(t.Context())), "and run ")
			if !isNoticed {
				t.Fatalf("Migrate has not noticed that %s lacks its key", table)
			}
			w.Exec(remedy)
			w.Must(w.Sink.Migrate(t.Context()))
		}
	}, flushtest.LogQueue())
}

func TestEntriesFromAfterARestoreAreWritten(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", "a"} {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.LogQueue())
		s := w.NewSession()
		if before != "" {
			w.Do("RPUSH", "log", before)
		}
		w.PassOf(s)
		restore := backUpTables(w, "lockkeeper_fence", "lockkeeper_taken", "log")
		w.Do("RPUSH", "log", "b")
		w.PassOf(s)
		restore()
		w.Do("RPUSH", "log", "c")
		_, _ = s.Pass(t.Context()) // it takes the entry, and fails to write it
		w.WantReply("0", "LLEN", "log")
		w.Must(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
		w.Pass()
		w.WantRows(flushtest.SelectLines, strings.TrimPrefix(before+";c", ";"))
		w.WantDirtyAndParked(0, 0)
	}
}

func TestEmptyRestartOfAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(w *flushtest.World)
		halts   bool
	}{
		"no data":                        {func(*flushtest.World) {}, false},
		"a snapshot from before the job": {func(w *flushtest.World) { w.Do("SET", "other", 1); w.Do("SAVE") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
			c.prepare(w)
			w.Do("RPUSH", "log", "a")
			w.Pass()
			server.Restart()
			w.Do("RPUSH", "log", "b")
			if c.halts || !strings.Contains(fmt.Sprint(w.Do("INFO", "persistence")), "rdb_last_load_keys_loaded") {
				w.WantHalt(w.NewSession())
				return
			}
			w.Pass()
			w.WantRows(flushtest.SelectLines, "a;b")
			w.WantLosses("redis_emptied")

			w.Do("DEL", w.Keys().Control) // no restart explains this
			w.WantHalt(w.NewSession())
		})
	}
}

func TestEmptyRestartAcceptsNoRestore(t *testing.T) {
	t.Parallel()
	for _, isSameProcess := range []bool{true, false} {
		server := redistest.Start(t)
		w := flushtest.NewWorld(t, flushtest.NewClient(t, server.Addr()), flushtest.LogQueue())
		loseCommits(w)
		wantRestored(w, flush.Gap{Older: "database", Entries: 2})
		e := w.NewEngine(w.Conn, nil)
		_, _ = w.Begin(e).Pass(t.Context()) // it finds the halt
		server.Restart()
		if !isSameProcess {
			e = w.NewEngine(w.Conn, nil)
		}
		w.Do("RPUSH", "log", "e")
		w.WantHalt(w.Begin(e))
		w.WantRows(flushtest.SelectLines, "a")
	}
}

func TestEmptyRestartOfAPrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that write a witness to each slot")
	c := flushtest.StartCluster(t)
	w := flushtest.NewWorld(t, c.Client, flushtest.LogQueue())
	w.Do("RPUSH", "log", "a")
	w.Pass()
	lines := "a"
	for _, node := range c.Nodes {
		node.Restart()
		w.Await("the cluster works again", func() bool {
			for _, node := range c.Nodes {
				if !strings.Contains(fmt.Sprint(node.Try("CLUSTER", "INFO")), "cluster_state:ok") {
					return false
				}
			}
			return true
		})
		w.Do("RPUSH", "log", "b")
		w.Pass()
		lines += ";b"
		w.WantRows(flushtest.SelectLines, lines)
	}
	w.WantLosses("redis_emptied")
}

func TestTableThatADumpReplacesLater(t *testing.T) {
	t.Parallel()
	flushtest.OnDatabases(t, []string{"MariaDB"}, func(t *testing.T, w *flushtest.World) {
		w.Pass()
		restore := backUpTables(w, "lockkeeper_fence")
		w.SetMarked("player:1", "name", "Ann")
		w.Pass()
		restore()
		w.Must(w.NewEngine(w.Conn, nil).AcceptRestored(t.Context()))
		w.PassUntilIdle(w.NewSession())
		w.Await("the table of the queue is made some seconds later", func() bool {
			w.Exec("DROP TABLE player, log")
			w.Must(w.Sink.Migrate(t.Context()))
			return w.Do("TIME").([]any)[0].(string) > fmt.Sprint(w.ReadStatus().Losses[0].At.Unix()+4)
		})
		w.StartWorker("next", w.Sink, nil)
		w.AwaitRows(flushtest.SelectPlayers, "1 Ann -")
		w.AwaitStatus("the loss of entries is reported too", func(s flush.Status) bool { return len(s.Losses) == 2 })
	}, flushtest.Players(), flushtest.LogQueue())
}
