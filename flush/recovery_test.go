package flush_test

import (
	"errors"
	"os"
	"path/filepath"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/redistest"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// A server with appendonly starts from that file, which can lack a second:
// https://redis.io/docs/latest/operate/oss_and_stack/management/persistence/
func TestPowerCutIsReported(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t, redistest.Args("--appendonly", "yes", "--appendfsync", "always"))
	w := newWorld(t, client(t, server.Addr()), leaderboard())
	s := w.session()
	w.do("ZADD", "board", 10, "ann")
	w.passOf(s)
	w.do("CONFIG", "SET", "appendonly", "no") // the file lacks what follows
	w.do("ZADD", "board", 11, "ann")
	w.passOf(s)
	server.Kill()
	server.Restart()
	w.do("ZADD", "board", 500, "bob")
	w.pass()
	w.rows(allPoints, "ann 10;bob 500")
	w.wantLosses("redis_writes")
}

// To restore a snapshot, an operator starts Redis without its append-only file, and turns that on again.
func TestRestoredSnapshotIsNoPowerCut(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()), leaderboard())
	w.restartFromSnapshot(server, w.session())
	w.do("CONFIG", "SET", "appendonly", "yes")
	w.wantHold(w.session())
	if t := w.load(flush.LoadOptions{DryRun: true}).Tables[0]; t.Lower != 90 || t.Higher != 0 {
		w.t.Errorf("the dry run says %+v", t)
	}
}

func (w *world) wantRestored(want flush.Gap) {
	w.t.Helper()
	worker := w.runWorker("halts", w.sink, nil)
	w.awaitStatus("the mappings with take halt", func(s flush.Status) bool { return !s.Restored.IsZero() })
	worker.stop()
	status := w.readStatus()
	if got := status.Gap; got == nil || got.Older != want.Older || got.Entries != want.Entries || got.Seconds < 1 {
		w.t.Errorf("the status has the gap %+v, want %+v", got, want)
	}
}

// loseCommits writes one line, and then two that the database loses.
func (w *world) loseCommits() {
	w.t.Helper()
	w.do("RPUSH", "log", "a")
	w.pass()
	restore := w.backUp("lockkeeper_fence", "lockkeeper_taken", logQueue().Table)
	w.do("RPUSH", "log", "b", "c")
	w.pass()
	restore()
	w.do("RPUSH", "log", "d")
}

// The job has accepted one loss, and has written nothing since. That must not hide the next one.
func TestEachLossOfEntriesIsCounted(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), logQueue())
	w.cfg.AcceptRestored = true
	w.loseCommits()
	w.do("DEL", "log")
	w.pass()
	storetest.Exec(t, w.db, "DELETE FROM lockkeeper_taken")
	w.pass()
	if losses := w.readStatus().Losses; len(losses) != 1 || !strings.Contains(losses[0].Text, "up to 3 taken") || !strings.Contains(losses[0].Text, "up to 2 more") {
		t.Errorf("the status reports the losses %+v", losses)
	}
}

// The IDs that earlier releases gave to batches do not tell how many entries are lost.
func TestLossOfUnknownSizeIsNotCountedAsNone(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), logQueue())
	w.cfg.AcceptRestored = true
	w.do("RPUSH", "log", "a")
	w.pass()
	storetest.Exec(t, w.db, "UPDATE lockkeeper_taken SET position = '0-1'")
	w.pass()
	w.wantLosses("entries")
	storetest.Exec(t, w.db, "DELETE FROM lockkeeper_taken")
	w.pass()
	if losses := w.readStatus().Losses; len(losses) != 1 || !strings.Contains(losses[0].Text, "an unknown number more") {
		t.Errorf("the status reports the losses %+v", losses)
	}
}

func TestRestoredDatabaseHaltsTakes(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.loseCommits()
		w.wantRestored(flush.Gap{Older: "database", Entries: 2})
		w.rows(allLines, "a")
		w.cfg.AcceptRestored = true
		w.pass()
		w.rows(allLines, "a;d")
		w.wantLosses("entries")
	}, logQueue())
}

// A recovery ends with a new timeline, as a promotion does: https://www.postgresql.org/docs/current/continuous-archiving.html#BACKUP-TIMELINES
func TestFailoverOfTheDatabaseIsReported(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "the restart of a server")
	server := sqltest.Start(t, sqltest.Postgres, sqltest.Durable(), sqltest.Args("-c", "restore_command=false"))
	w := newWorldOn(t, storetest.Place{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}, realRedis(t), logQueue())
	w.loseCommits()
	w.succeeds(os.WriteFile(filepath.Join(storetest.One[string](t, w.db, "SHOW data_directory"), "recovery.signal"), nil, 0o666))
	server.Kill()
	w.succeeds(server.Restart())
	w.db = w.place.Open(t)
	w.sink = w.newSink(w.db)
	w.do("DEL", "log")
	w.pass()
	w.pass()
	if losses := w.readStatus().Losses; len(losses) != 1 || !strings.Contains(losses[0].Text, "up to 2 taken entries") {
		t.Errorf("the status reports the losses %+v", losses)
	}

	storetest.Exec(t, w.db, "DELETE FROM lockkeeper_taken") // that failover explains no later loss
	if _, err := w.session().Pass(t.Context()); !errors.Is(err, flush.ErrRestored) {
		t.Errorf("after a restore, the pass returned %v", err)
	}
}

// rollBackBoth brings back a snapshot with an older score, and with a line that is written.
func rollBackBoth(t *testing.T) *world {
	server := redistest.Start(t)
	w := newWorld(t, client(t, server.Addr()), leaderboard(), logQueue())
	w.do("ZADD", "board", 10, "ann")
	w.do("RPUSH", "log", "a")
	w.pass()
	w.do("RPUSH", "log", "b")
	w.do("SAVE")
	w.do("ZADD", "board", 100, "ann")
	w.pass()
	server.Restart()
	return w
}

func TestOneIncidentShowsBothHalts(t *testing.T) {
	t.Parallel()
	w := rollBackBoth(t)
	w.wantRestored(flush.Gap{Older: "redis", Entries: 1})
	if halt := w.readStatus().Emptied; halt == nil || halt.LostSeconds <= 0 || halt.LostAt.IsZero() {
		t.Errorf("the status has the halt %+v", halt)
	}
	w.acceptEmpty()
	w.pass()
	w.rows(allPoints, "ann 10")
	w.rows(allLines, "a;b;b")
}

func TestAcceptRestoredTurnsNoRowBack(t *testing.T) {
	t.Parallel()
	w := rollBackBoth(t)
	w.cfg.AcceptRestored = true
	const positions = "SELECT position FROM lockkeeper_taken"
	written := storetest.One[string](t, w.db, positions)
	worker := w.runWorker("halts", w.sink, nil)
	w.awaitStatus("it has accepted the entries", func(s flush.Status) bool { return len(s.Losses) > 0 })
	worker.stop()
	w.wantHold(w.session())
	w.rows(positions, written) // an operator may still bring back the newer Redis
	w.load(flush.LoadOptions{Prefer: flush.PreferDatabase})
	w.pass()
	w.rows(allPoints, "ann 100")
	w.rows(allLines, "a;b;b")
	w.wantLosses("entries")
}

func TestRemovedJobLeavesItsKeysToTheNext(t *testing.T) {
	t.Parallel()
	old := newWorld(t, realRedis(t), viewCounts()).createPosts()
	old.do("HSET", "views", "post_1", 1)
	old.pass()
	w := newWorld(t, old.rdb, viewCounts()).createPosts().renamed("next")
	w.do("HSET", "views", "post_1", 10)
	w.pass()
	w.wantPauses("post*")

	w.succeeds(old.rdb.Del(t.Context(), old.rdb.Keys(t.Context(), "*flush:{"+job+"}:*").Val()...).Err())
	w.pass()
	w.wantPauses()
	w.rows(allViews, "110;200;300")
}

func TestRemovedJobStillProtectsItsRows(t *testing.T) {
	t.Parallel()
	old := newWorld(t, realRedis(t), viewTotals("views:{id}", true, true)).createPosts()
	old.pass()
	old.succeeds(old.rdb.Del(t.Context(), old.rdb.Keys(t.Context(), "*flush:{"+job+"}:*").Val()...).Err())
	w := old.renamed("next")
	w.edit(viewTotals("views:{id}", false, false))
	w.do("INCR", "views:1")
	w.pass()
	w.wantPauses("post*")
	w.rows(allViews, "100;200;300")
}

// A new name keeps the OID: https://www.postgresql.org/docs/current/sql-alterdatabase.html
func TestRenamedDatabaseNeedsNoOperator(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "a server of its own")
	server := sqltest.Start(t, sqltest.Postgres)
	url, err := server.CreateDatabase(t.Context(), "before")
	if err != nil {
		t.Fatal(err)
	}
	w := newWorldOn(t, storetest.Place{Kind: sqlfence.Postgres, URL: url}, realRedis(t))
	w.pass()
	w.succeeds(w.db.Close())
	w.succeeds(server.Exec(t.Context(), "postgres", "ALTER DATABASE before RENAME TO after"))
	w.db = storetest.Place{Kind: sqlfence.Postgres, URL: server.URL("after")}.Open(t)
	w.sink = w.newSink(w.db)
	w.set("player:1", "name", "Ann")
	w.pass()
	w.rows(allPlayers, "1 Ann -")
}
