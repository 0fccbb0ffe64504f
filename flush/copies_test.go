package flush_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/sqltest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/internal/testcost"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// copyTo returns the job in another database, which has the same rows in lockkeeper_fence.
func copyTo(w *flushtest.World, p storetest.Place) *flushtest.World {
	w.T.Helper()
	copied := flushtest.NewWorldOn(w.T, p, w.Redis, w.Config.Mappings...)
	copied.Fence = w.Fence
	for _, row := range flushtest.QueryLines(w.T, w.DB, "SELECT resource, fence, owner, epoch, claimed_at FROM lockkeeper_fence", "\n") {
		values := strings.Split(row, "\n")
		for i, v := range values {
			if hex, isBytes := strings.CutPrefix(v, "x"); isBytes && p.IsMySQL() {
				values[i] = "x'" + hex + "'"
			} else {
				values[i] = "'" + v + "'"
			}
		}
		storetest.Exec(w.T, copied.DB, "INSERT INTO lockkeeper_fence VALUES ("+strings.Join(values, ", ")+")")
	}
	return copied
}

func wantOtherDatabase(w *flushtest.World, words string) {
	w.T.Helper()
	_, err := w.NewEngine(w.Conn, nil).Begin(w.T.Context(), storetest.NewHolder(lockkeeper.Fence(w.Fence.Add(1))))
	if !errors.Is(err, flush.ErrOtherDatabase) || !strings.Contains(err.Error(), words) {
		w.T.Errorf("the term began with %v, want ErrOtherDatabase with %q", err, words)
	}
}

func TestCopyIsNotTheJobsDatabase(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.Pass()
		copied := copyTo(w, storetest.NewPlace(t, w.Place.Kind.String()))
		w.SetMarked("player:1", "name", "Ann")
		wantOtherDatabase(copied, "a copy")
		if _, err := copied.NewEngine(w.Conn, nil).Load(t.Context(), copied.Sink, flush.LoadOptions{}); !errors.Is(err, flush.ErrOtherDatabase) {
			t.Errorf("a load from the copy: %v", err)
		}
		w.Pass()

		copied.Begin(copied.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true }))
		wantOtherDatabase(w, "a copy")
		copied.Pass()
		copied.WantRows(flushtest.SelectPlayers, "1 Ann -")
	})
}

// On another server, a copy can have the same name and address as the original. It shows by the writes that it lacks.
func TestStandbyProvesItsDatabase(t *testing.T) {
	t.Parallel()
	testcost.Long(t, "a second server")
	newPlace := func() storetest.Place {
		return storetest.Place{Kind: sqlfence.Postgres, URL: sqltest.Start(t, sqltest.Postgres).NewDatabase(t)}
	}
	w := flushtest.NewWorldOn(t, newPlace(), flushtest.StartRedis(t))
	active := w.StartWorker("production", w.Sink, nil)
	w.AwaitStatus("it is active", func(s flush.Status) bool { return len(s.Members) == 1 && s.Members[0].Epoch > 0 })
	copied := copyTo(w, newPlace())
	staging := copied.StartWorker("staging", copied.Sink, func(cfg *flush.Config) { cfg.Label = "staging" })
	w.AwaitStatus("the standby says that it has a copy", func(s flush.Status) bool {
		return len(s.Members) == 2 && strings.Contains(s.Members[1].Trouble, "is a copy")
	})
	active.Stop()
	wantOtherDatabase(copied, "a copy")
	if staging.Terms.Load() > 0 {
		t.Error("the worker of the copy was active")
	}
	staging.Stop()
	w.Pass()
}

func TestRestartedOrMovedDatabaseNeedsNoOperator(t *testing.T) {
	t.Parallel()
	t.Run("SQLite", func(t *testing.T) {
		w := flushtest.NewWorld(t, flushtest.StartRedis(t))
		w.Pass()
		w.Must(w.DB.Close())
		w.Must(os.Rename(w.File, w.File+".moved"))
		w.DB = storetest.OpenFile(t, w.File+".moved")
		w.Sink = w.NewSink(w.DB)
		w.Pass()
	})
	t.Run("PostgreSQL", func(t *testing.T) {
		testcost.Long(t, "the restart of a server")
		server := sqltest.Start(t, sqltest.Postgres)
		w := flushtest.NewWorldOn(t, storetest.Place{Kind: sqlfence.Postgres, URL: server.NewDatabase(t)}, flushtest.StartRedis(t))
		w.Sink.SetAddress("direct")
		w.Pass()
		server.Kill()
		w.Must(server.Restart())
		w.Sink = w.NewSink(w.Place.Open(t))
		w.Sink.SetAddress("through a pooler")
		w.Pass()
	})
}

func TestDroppedTablesAreNamed(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		w.Do("RPUSH", "log", "a")
		w.PassOf(s)
		storetest.Exec(t, w.DB, "DROP TABLE lockkeeper_parked")
		storetest.Exec(t, w.DB, "DROP TABLE lockkeeper_fence")
		w.Do("RPUSH", "log", "b")
		_, _ = s.Pass(t.Context()) // its transaction fails
		_, err := s.Pass(t.Context())
		if !errors.Is(err, sqlfence.ErrNoTable) || !strings.Contains(err.Error(), "(lockkeeper_fence, lockkeeper_parked) were dropped") {
			t.Errorf("the pass returned %v", err)
		}
		w.Must(w.Sink.Migrate(t.Context()))
		wantOtherDatabase(w, "made again")
	}, flushtest.LogQueue())
}

func TestLostParkedEntriesAreReported(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartRedis(t), flushtest.ViewCounts()).CreatePosts()
	w.Do("HSET", "views", "post_77", 9)
	w.Pass()
	storetest.Exec(t, w.DB, "DROP TABLE lockkeeper_parked")
	w.Must(w.Sink.Migrate(t.Context()))
	w.Pass()
	w.WantLosses("parked")
}
