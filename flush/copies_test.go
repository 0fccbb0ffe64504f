package flush_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// copyTo returns the job in another database, which has the same rows in lockkeeper_fence.
func (w *world) copyTo(p storetest.Place) *world {
	w.t.Helper()
	copied := newWorldOn(w.t, p, w.rdb, w.cfg.Mappings...)
	copied.fence = w.fence
	for _, row := range lines(w.t, w.db, "SELECT resource, fence, owner, epoch, claimed_at FROM lockkeeper_fence", "\n") {
		values := strings.Split(row, "\n")
		for i, v := range values {
			if hex, isBytes := strings.CutPrefix(v, "x"); isBytes && p.IsMySQL() {
				values[i] = "x'" + hex + "'"
			} else {
				values[i] = "'" + v + "'"
			}
		}
		storetest.Exec(w.t, copied.db, "INSERT INTO lockkeeper_fence VALUES ("+strings.Join(values, ", ")+")")
	}
	return copied
}

func (w *world) wantOtherDatabase(words string) {
	w.t.Helper()
	_, err := w.engine(w.conn, nil).Begin(w.t.Context(), storetest.NewHolder(lockkeeper.Fence(w.fence.Add(1))))
	if !errors.Is(err, flush.ErrOtherDatabase) || !strings.Contains(err.Error(), words) {
		w.t.Errorf("the term began with %v, want ErrOtherDatabase with %q", err, words)
	}
}

func TestCopyIsNotTheJobsDatabase(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		w.pass()
		copied := w.copyTo(storetest.NewPlace(t, w.place.Kind.String()))
		w.set("player:1", "name", "Ann")
		copied.wantOtherDatabase("a copy")
		if _, err := copied.engine(w.conn, nil).Load(t.Context(), copied.sink, flush.LoadOptions{}); !errors.Is(err, flush.ErrOtherDatabase) {
			t.Errorf("a load from the copy: %v", err)
		}
		w.pass()

		copied.begin(copied.engine(w.conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true }))
		w.wantOtherDatabase("a copy")
		copied.pass()
		copied.rows(allPlayers, "1 Ann -")
	})
}

// On another server, a copy can have the same name and address as the original. It shows by the writes that it lacks.
func TestStandbyProvesItsDatabase(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "a second server")
	newPlace := func() storetest.Place {
		return storetest.Place{Kind: sqlfence.Postgres, URL: sqltest.Start(t, sqltest.Postgres).NewDatabase(t)}
	}
	w := newWorldOn(t, newPlace(), realRedis(t))
	active := w.runWorker("production", w.sink, nil)
	w.awaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	copied := w.copyTo(newPlace())
	staging := copied.runWorker("staging", copied.sink, func(cfg *flush.Config) { cfg.Label = "staging" })
	w.awaitStatus("the standby says that it has a copy", func(s flush.Status) bool {
		return len(s.Members) == 2 && strings.Contains(s.Members[1].Trouble, "is a copy")
	})
	active.stop()
	copied.wantOtherDatabase("a copy")
	if staging.terms.Load() > 0 {
		t.Error("the worker of the copy was active")
	}
	staging.stop()
	w.pass()
}

func TestRestartedOrMovedDatabaseNeedsNoOperator(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		w := newWorld(t, realRedis(t))
		w.pass()
		w.succeeds(w.db.Close())
		w.succeeds(os.Rename(w.file, w.file+".moved"))
		w.db = storetest.OpenFile(t, w.file+".moved")
		w.sink = w.newSink(w.db)
		w.pass()
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		testcost.Long(t, "the restart of a server")
		server := sqltest.Start(t, sqltest.Postgres)
		w := newWorldOn(t, storetest.Place{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}, realRedis(t))
		w.sink.SetAddress("direct")
		w.pass()
		server.Kill()
		w.succeeds(server.Restart())
		w.sink = w.newSink(w.place.Open(t))
		w.sink.SetAddress("through a pooler")
		w.pass()
	})
}

func TestDroppedTablesAreNamed(t *testing.T) {
	t.Parallel()
	onDatabases(t, func(t *testing.T, w *world) {
		s := w.session()
		w.do("RPUSH", "log", "a")
		w.passOf(s)
		storetest.Exec(t, w.db, "DROP TABLE lockkeeper_parked")
		storetest.Exec(t, w.db, "DROP TABLE lockkeeper_fence")
		w.do("RPUSH", "log", "b")
		_, _ = s.Pass(t.Context()) // its transaction fails
		_, err := s.Pass(t.Context())
		if !errors.Is(err, sqlfence.ErrNoTable) || !strings.Contains(err.Error(), "(lockkeeper_fence, lockkeeper_parked) were dropped") {
			t.Errorf("the pass returned %v", err)
		}
		w.succeeds(w.sink.Migrate(t.Context()))
		w.wantOtherDatabase("made again")
	}, logQueue())
}

func TestLostParkedEntriesAreReported(t *testing.T) {
	t.Parallel()
	w := newWorld(t, realRedis(t), viewCounts()).createPosts()
	w.do("HSET", "views", "post_77", 9)
	w.pass()
	storetest.Exec(t, w.db, "DROP TABLE lockkeeper_parked")
	w.succeeds(w.sink.Migrate(t.Context()))
	w.pass()
	w.wantLosses("parked")
}
