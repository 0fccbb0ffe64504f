package flush_test

import (
	"errors"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
)

// mariadb-dump makes a table, and fills it with a later statement. A row that a worker adds in between ends the restore.
func TestWorkerLeavesATableToItsDump(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.do("RPUSH", "log", "a")
		s := w.session()
		w.passOf(s)
		w.execAll("CREATE TABLE dump AS SELECT * FROM lockkeeper_fence", "DELETE FROM lockkeeper_fence")
		w.do("RPUSH", "log", "b")
		if _, err := s.Pass(t.Context()); err == nil {
			t.Error("a pass has succeeded without a claim")
		}
		if _, err := w.engine(w.conn, nil).Begin(t.Context(), storetest.NewHolder(100)); !errors.Is(err, flush.ErrOtherDatabase) {
			t.Errorf("a term has begun with %v", err)
		}
		w.execAll("INSERT INTO lockkeeper_fence SELECT * FROM dump")
		w.pass()
		w.rows(allLines, "a;b")
	}, logQueue())
}

// pg_restore adds the keys after all rows: https://www.postgresql.org/docs/current/app-pgdump.html, --section.
func TestOwnTableWithoutItsKey(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.pass()
		for _, table := range []string{"lockkeeper_fence", "lockkeeper_taken", "lockkeeper_parked"} {
			w.execAll("CREATE TABLE dump AS SELECT * FROM "+table, "DROP TABLE "+table, "ALTER TABLE dump RENAME TO "+table)
			if table == "lockkeeper_fence" && !w.place.IsMySQL() {
				w.do("HDEL", w.keys().Control, "commit") // so the worker has to make sure that there is a checkpoint
				if _, err := w.engine(w.conn, nil).Begin(t.Context(), storetest.NewHolder(2)); !strings.Contains(fmt.Sprint(err), "lacks its primary key") {
					t.Errorf("a term has begun with %v", err)
				}
			}
			_, remedy, isNoticed := strings.Cut(fmt.Sprint(w.sink.Migrate(t.Context())), "and run ")
			if !isNoticed {
				t.Fatalf("Migrate has not noticed that %s lacks its key", table)
			}
			w.execAll(remedy)
			w.succeeds(w.sink.Migrate(t.Context()))
		}
	}, logQueue())
}

func TestEntriesFromAfterARestoreAreWritten(t *testing.T) {
	t.Parallel()
	for _, before := range []string{"", "a"} {
		w := newWorld(t, realRedis(t), logQueue())
		s := w.session()
		if before != "" {
			w.do("RPUSH", "log", before)
		}
		w.passOf(s)
		restore := w.backUp("lockkeeper_fence", "lockkeeper_taken", "log")
		w.do("RPUSH", "log", "b")
		w.passOf(s)
		restore()
		w.do("RPUSH", "log", "c")
		_, _ = s.Pass(t.Context()) // it takes the entry, and fails to write it
		w.wantReply("0", "LLEN", "log")
		w.succeeds(w.engine(w.conn, nil).AcceptRestored(t.Context()))
		w.pass()
		w.rows(allLines, strings.TrimPrefix(before+";c", ";"))
		w.status(0, 0)
	}
}

func TestEmptyRestartOfAJobThatOnlyTakes(t *testing.T) {
	t.Parallel()
	for name, c := range map[string]struct {
		prepare func(w *world)
		halts   bool
	}{
		"no data":                        {func(*world) {}, false},
		"a snapshot from before the job": {func(w *world) { w.do("SET", "other", 1); w.do("SAVE") }, true},
	} {
		t.Run(name, func(t *testing.T) {
			server := redistest.Start(t)
			w := newWorld(t, client(t, server.Addr()), logQueue())
			c.prepare(w)
			w.do("RPUSH", "log", "a")
			w.pass()
			server.Restart()
			w.do("RPUSH", "log", "b")
			if c.halts || !strings.Contains(fmt.Sprint(w.do("INFO", "persistence")), "rdb_last_load_keys_loaded") {
				w.wantHold(w.session())
				return
			}
			w.pass()
			w.rows(allLines, "a;b")
			w.wantLosses("redis_emptied")

			w.do("DEL", w.keys().Control) // no restart explains this
			w.wantHold(w.session())
		})
	}
}

func TestEmptyRestartAcceptsNoRestore(t *testing.T) {
	t.Parallel()
	for _, isSameProcess := range []bool{true, false} {
		server := redistest.Start(t)
		w := newWorld(t, client(t, server.Addr()), logQueue())
		w.loseCommits()
		w.wantRestored(flush.Gap{Older: "database", Entries: 2})
		e := w.engine(w.conn, nil)
		_, _ = w.begin(e).Pass(t.Context()) // it finds the halt
		server.Restart()
		if !isSameProcess {
			e = w.engine(w.conn, nil)
		}
		w.do("RPUSH", "log", "e")
		w.wantHold(w.begin(e))
		w.rows(allLines, "a")
	}
}

func TestEmptyRestartOfAPrimary(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the other tests that write a witness to each slot")
	c := startCluster(t)
	w := newWorld(t, c.rdb, logQueue())
	w.do("RPUSH", "log", "a")
	w.pass()
	lines := "a"
	for _, node := range c.nodes {
		node.Restart()
		w.await("the cluster works again", func() bool {
			for _, node := range c.nodes {
				if !strings.Contains(fmt.Sprint(node.Try("CLUSTER", "INFO")), "cluster_state:ok") {
					return false
				}
			}
			return true
		})
		w.do("RPUSH", "log", "b")
		w.pass()
		lines += ";b"
		w.rows(allLines, lines)
	}
	w.wantLosses("redis_emptied")
}

func TestTableThatADumpReplacesLater(t *testing.T) {
	t.Parallel()
	onPlaces(t, []string{"MariaDB"}, func(t *testing.T, w *world) {
		w.pass()
		restore := w.backUp("lockkeeper_fence")
		w.set("player:1", "name", "Ann")
		w.pass()
		restore()
		w.succeeds(w.engine(w.conn, nil).AcceptRestored(t.Context()))
		w.allPasses(w.session())
		w.await("the table of the queue is made some seconds later", func() bool {
			w.execAll("DROP TABLE player, log")
			w.succeeds(w.sink.Migrate(t.Context()))
			return w.do("TIME").([]any)[0].(string) > fmt.Sprint(w.readStatus().Losses[0].At.Unix()+4)
		})
		w.runWorker("next", w.sink, nil)
		w.awaitRows(allPlayers, "1 Ann -")
		w.awaitStatus("the loss of entries is reported too", func(s flush.Status) bool { return len(s.Losses) == 2 })
	}, players(), logQueue())
}
