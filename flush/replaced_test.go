package flush_test

import (
	"errors"
	"os"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/store"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
)

// If a database file is deleted or replaced while a worker uses it, no change is acknowledged that
// only the old file has.
func TestFileReplaced(t *testing.T) {
	t.Parallel()
	newFile := func(t *testing.T, file string) {
		storetest.Exec(t, storetest.OpenFile(t, file), "CREATE TABLE something (else_ INTEGER)")
	}
	for name, want := range map[string]error{"deleted": store.ErrMissing, "replaced": store.ErrReplaced} {
		t.Run(name, func(t *testing.T) {
			w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
			database, err := store.Parse("sqlite:" + w.File)
			if err != nil {
				t.Fatal(err)
			}
			guard := database.Guard(w.DB)
			w.Sink.Guard(guard)
			s := w.NewSession()
			w.SetMarked("player:1", "name", "before")
			w.PassOf(s)

			for _, suffix := range []string{"", "-wal", "-shm"} {
				if err := os.Remove(w.File + suffix); err != nil {
					t.Fatal(err)
				}
			}
			if want == store.ErrReplaced {
				newFile(t, w.File)
			}
			w.SetMarked("player:2", "name", "after")
			if _, err := s.Pass(t.Context()); !errors.Is(err, want) {
				t.Fatalf("got %v; want %v", err, want)
			}
			w.WantDirtyAndParked(1, 0)
			if want == store.ErrMissing {
				if err := w.Sink.Migrate(t.Context()); err == nil {
					t.Fatal("an open database makes a new file")
				}
				newFile(t, w.File)
			}

			// The next use opens the new file.
			if err := w.Sink.Migrate(t.Context()); err != nil {
				t.Fatal(err)
			}
			if _, err := s.Pass(t.Context()); err == nil {
				t.Fatal("the old term goes on in a new file")
			}
			// The next worker does not take the new file for the old one.
			if _, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(lockkeeper.Fence(w.Fence.Add(1)))); !errors.Is(err, flush.ErrOtherDatabase) {
				t.Errorf("got %v; want ErrOtherDatabase", err)
			}
			_ = guard() // it reports the new file once
			next := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true }))
			if _, err := next.Pass(t.Context()); err != nil {
				t.Fatal(err)
			}
			w.WantRows(flushtest.SelectPlayers, "1 before -;2 after -")
			w.WantDirtyAndParked(0, 0)
		})
	}
}

// After a database has started to count again, no worker has the epoch of an earlier
// one.
func TestEpochsNeverMeet(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	first := w.NewSession().Epoch()
	if _, err := w.DB.Exec("DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'"); err != nil {
		t.Fatal(err)
	}
	if second := w.NewSession().Epoch(); second <= first {
		t.Errorf("epoch %d after %d", second, first)
	}
}

// A worker that Redis refuses gives up the job, so that another one can take it.
func TestRefusedWorkerGivesUp(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		lease, err := w.NewLocks(lockkeeper.Config{}).Mutex("x").Try(t.Context())
		if err != nil {
			t.Fatal(err)
		}
		conn := flushtest.NewTap(w)
		conn.Before = func(s flushtest.Step, _ []string) error {
			if s == flushtest.StepPage {
				return lockkeeper.NewReplyError("NOPERM this user has no permissions to run the 'zrange' command")
			}
			return nil
		}
		err = w.NewEngine(conn, nil).Lead(t.Context(), lease)
		var reply *lockkeeper.ReplyError
		if !errors.As(err, &reply) || reply.Code != "NOPERM" {
			t.Errorf("got %v; want the refusal", err)
		}
	})
}

// A mark with another operation than U or D is refused, and nothing is written.
func TestMarkOperation(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for _, op := range []string{"", "d", "X"} {
			err := w.Redis.Eval(t.Context(), flush.MarkScript(), w.Keys().Mark("player:1"), op, "HSET", "name", "x").Err()
			if err == nil || !strings.Contains(err.Error(), "U or D") {
				t.Errorf("%q: got %v", op, err)
			}
		}
		if n := w.Redis.DBSize(t.Context()).Val(); n != 0 {
			t.Errorf("%d keys are there", n)
		}
	})
}
