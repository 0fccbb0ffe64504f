package flush_test

import (
	"context"
	"errors"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
	"github.com/lockkeeper/lockkeeper/flush/internal/flushtest"
	"github.com/lockkeeper/lockkeeper/internal/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

func TestChangedDuringThePass(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for _, at := range []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck} { // before it
			tap := flushtest.NewTap(w)
			s := w.Begin(w.NewEngine(tap, nil))
			w.SetMarked("player:1", "name", "warm up")
			w.PassOf(s)

			w.SetMarked("player:1", "name", "old")
			w.SetMarked("player:2", "name", "same")
			changed := 0
			tap.Before = func(now flushtest.Step, _ []string) error {
				if now == at && changed == 0 {
					changed++
					w.SetMarked("player:1", "name", "new")
				}
				return nil
			}
			want := flush.Stats{Keys: 2, Upserts: 2, Changed: 1}
			if at == flushtest.StepPage {
				want.Changed = 0
			}
			w.WantStats(w.PassOf(s), want)
			w.WantDirtyAndParked(want.Changed, 0)
			w.Pass()
			w.WantRows(flushtest.SelectPlayers, "1 new -;2 same -")
			w.WantDirtyAndParked(0, 0)
		}
	})
}

// TestDeletedDuringThePass: a key is deleted, or deleted and created again, between the steps.
func TestDeletedDuringThePass(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for _, at := range []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck} {
			for _, reborn := range []bool{false, true} {
				tap := flushtest.NewTap(w)
				s := w.Begin(w.NewEngine(tap, nil))
				w.SetMarked("player:1", "name", "warm up")
				w.PassOf(s)

				w.SetMarked("player:1", "name", "old", "points", "1")
				done := false
				tap.Before = func(now flushtest.Step, _ []string) error {
					if now == at && !done {
						done = true
						w.DeleteMarked("player:1")
						if reborn {
							w.SetMarked("player:1", "name", "new")
						}
					}
					return nil
				}
				w.PassOf(s)
				w.Pass()
				want := ""
				if reborn {
					want = "1 new -"
				}
				w.WantRows(flushtest.SelectPlayers, want)
				w.WantDirtyAndParked(0, 0)
				w.DeleteMarked("player:1")
				w.Pass()
			}
		}
	})
}

// TestAckLost: after a crash or a broken connection between the commit and the acknowledgement, the marks
// stay, and writing again does no harm.
func TestAckLost(t *testing.T) {
	t.Parallel()
	broken := errors.New("connection reset by test")
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		for _, arrived := range []bool{false, true} {
			tap := flushtest.NewTap(w)
			e := w.NewEngine(tap, nil)
			s := w.Begin(e)
			w.SetMarked("player:1", "name", "warm up")
			w.SetMarked("player:2", "name", "Bob")
			w.PassOf(s)

			w.SetMarked("player:1", "name", "Ann")
			w.DeleteMarked("player:2")
			w.SetMarked("player:3", "points", "x")
			fail := func(now flushtest.Step) error {
				if now == flushtest.StepAck {
					return broken
				}
				return nil
			}
			if arrived {
				tap.After = fail
			} else {
				tap.Before = func(now flushtest.Step, _ []string) error { return fail(now) }
			}
			if _, err := s.Pass(t.Context()); !errors.Is(err, broken) || errors.Is(err, sqlfence.ErrFenced) {
				t.Errorf("arrived %v: %v", arrived, err)
			}
			w.WantRows(flushtest.SelectPlayers, "1 Ann -") // committed
			tap.Before, tap.After = nil, nil
			if arrived {
				w.WantDirtyAndParked(0, 1)
			} else {
				w.WantDirtyAndParked(3, 0)
				w.WantStats(w.PassOf(s), flush.Stats{Keys: 3, Upserts: 1, Deletes: 1, Parked: 1}) // the same worker
			}
			w.WantRows(flushtest.SelectPlayers, "1 Ann -")
			w.WantDirtyAndParked(0, 1)

			w.SetMarked("player:3", "points", "3")
			tap.Before = func(now flushtest.Step, _ []string) error { return fail(now) }
			if _, err := s.Pass(t.Context()); !errors.Is(err, broken) {
				t.Error(err)
			}
			w.WantStats(w.Pass(), flush.Stats{Keys: 1, Upserts: 1}) // the next worker
			w.WantRows(flushtest.SelectPlayers, "1 Ann -;3 - 3")
			w.WantDirtyAndParked(0, 0)
			w.DeleteMarked("player:1")
			w.DeleteMarked("player:3")
			w.Pass()
		}
	})
}

// TestStaleSession: another worker takes over at each step of a pass.
func TestStaleSession(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedisAndDatabase(t, func(t *testing.T, w *flushtest.World) {
		for _, at := range []flushtest.Step{flushtest.StepPage, flushtest.StepRead, flushtest.StepAck} {
			tap := flushtest.NewTap(w)
			stale := w.Begin(w.NewEngine(tap, nil))
			w.SetMarked("player:1", "name", "warm up")
			w.PassOf(stale)

			w.SetMarked("player:1", "name", "old")
			var current *flush.Session
			tap.Before = func(now flushtest.Step, _ []string) error {
				if now == at && current == nil {
					current = w.NewSession()
				}
				return nil
			}
			_, err := stale.Pass(t.Context())
			if at == flushtest.StepAck {
				flushtest.WantFenced(t, err, "Redis has epoch")
				w.WantRows(flushtest.SelectPlayers, "1 old -") // the commit came before the new claim
			} else {
				flushtest.WantFenced(t, err, "is claimed with fence")
				w.WantRows(flushtest.SelectPlayers, "1 warm up -")
			}
			w.WantDirtyAndParked(1, 0) // the mark is left to the new worker
			w.SetMarked("player:1", "name", "new")
			w.WantStats(w.PassOf(current), flush.Stats{Keys: 1, Upserts: 1})
			w.WantRows(flushtest.SelectPlayers, "1 new -")

			w.SetMarked("player:1", "name", "newer")
			_, err = stale.Pass(t.Context())
			flushtest.WantFenced(t, err, "is claimed with fence")

			// Without a row to write, and with a key to park, only Redis can refuse.
			w.PassOf(current)
			w.SetMarked("player:2", "points", "x")
			_, err = stale.Pass(t.Context())
			flushtest.WantFenced(t, err, "Redis has epoch")
			w.WantDirtyAndParked(1, 0)
			w.DeleteMarked("player:1")
			w.DeleteMarked("player:2")
			w.PassOf(current)
		}
	})
}

// TestResurrection: a stale worker has read a value. Before it writes the row, the next worker
// deletes it.
func TestResurrection(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann")
		w.Pass()
		w.SetMarked("player:1", "name", "Amy")
		stale := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) {
				w.DeleteMarked("player:1")
				w.WantStats(w.Pass(), flush.Stats{Keys: 1, Deletes: 1})
			}
		}))
		_, err := stale.Pass(t.Context())
		flushtest.WantFenced(t, err, "is claimed with fence")
		w.WantRows(flushtest.SelectPlayers, "")
		w.WantDirtyAndParked(0, 0)
	})
}

func TestRestoredDatabase(t *testing.T) {
	t.Parallel()
	flushtest.OnEachRedis(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann")
		w.Pass()
		backup := w.File + ".backup"
		storetest.Exec(t, w.DB, "VACUUM INTO ?", backup)
		for range 5 {
			w.NewSession() // the epoch on Redis is 6 now
		}
		stale := w.NewSession()
		w.SetMarked("player:1", "name", "Amy")

		w.DB = storetest.OpenFile(t, backup)
		w.Sink = w.NewSink(w.DB)
		w.Fence.Store(100)
		s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) { cfg.AdoptDatabase = true })) // the other file still exists
		if s.Epoch() != 8 {
			t.Errorf("epoch %d in the restored database, 7 on Redis", s.Epoch())
		}
		w.PassOf(s)
		w.WantRows(flushtest.SelectPlayers, "1 Amy -")
		w.SetMarked("player:1", "name", "Aya")
		if _, err := stale.Pass(t.Context()); !errors.Is(err, sqlfence.ErrFenced) {
			t.Errorf("the worker from before the restore: %v", err)
		}
		w.WantDirtyAndParked(1, 0)
		if next := w.NewSession(); next.Epoch() != 9 {
			t.Errorf("the next epoch is %d", next.Epoch())
		}
	})
}

// TestRedisLostEverything: Redis restarts without data. The worker ends its term, and the next one
// goes on.
func TestRedisLostEverything(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		s := w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.PassOf(s)
		w.Do("FLUSHALL")
		w.SetMarked("player:2", "name", "Bob")
		w.WantHalt(s)
		w.WantRows(flushtest.SelectPlayers, "1 Ann -")
		w.AcceptEmpty()
		_, err := s.Pass(t.Context())
		flushtest.WantFenced(t, err, "Redis has epoch")
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "1 Ann -;2 Bob -")
		w.WantDirtyAndParked(0, 0)
	})
}

func TestEpochKeyIsForeign(t *testing.T) {
	t.Parallel()
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	w.Do("SET", w.Keys().Epoch, "x")
	_, err := w.NewEngine(w.Conn, nil).Begin(t.Context(), storetest.NewHolder(1))
	if err == nil || errors.Is(err, sqlfence.ErrFenced) || !strings.Contains(err.Error(), w.Keys().Epoch) {
		t.Errorf("%v; want an error with the key", err)
	}
}

// TestCancelled: a pass whose context ends keeps the marks, and writes no part of a batch.
func TestCancelled(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.SetMarked("player:1", "name", "Ann")
		w.SetMarked("player:2", "name", "Bob")
		ctx, cancel := context.WithCancel(t.Context())
		s := w.Begin(w.NewEngine(w.Conn, func(cfg *flush.Config) {
			cfg.Trace.Read = func(int) { cancel() }
		}))
		if _, err := s.Pass(ctx); !errors.Is(err, context.Canceled) || errors.Is(err, sqlfence.ErrFenced) {
			t.Errorf("%v; want Canceled", err)
		}
		w.WantRows(flushtest.SelectPlayers, "")
		w.WantDirtyAndParked(2, 0)
		w.WantStats(w.PassOf(s), flush.Stats{Keys: 2, Upserts: 2})
	})
}

func TestSinkCheck(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		check := func() error { return errors.Join(w.Sink.Check(t.Context()), w.Sink.CheckTables(t.Context())) }
		if err := check(); err != nil {
			t.Error(err)
		}
		for _, tt := range []struct{ change, want string }{
			{"ALTER TABLE player DROP COLUMN score", "score"},
			{"DROP TABLE player", "player"},
			{"DROP TABLE lockkeeper_fence", "apply the migration"},
		} {
			storetest.Exec(t, w.DB, tt.change)
			if err := check(); err == nil || !strings.Contains(err.Error(), tt.want) {
				t.Errorf("after %s: %v; want an error with %q", tt.change, err, tt.want)
			}
		}
	})
}

func TestSinkMigration(t *testing.T) {
	t.Parallel()
	other := flushtest.Players()
	other.Keys, other.Table, other.Create = "x:{id}", "elsewhere", false
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), flushtest.Players(), other)
	printed := storetest.OpenFile(t, storetest.NewFile(t))
	storetest.Exec(t, printed, w.Sink.Migration())
	if a, p := w.Place.Schema(t, w.DB), w.Place.Schema(t, printed); a != p || !strings.Contains(a, "player") || strings.Contains(a, "elsewhere") {
		t.Errorf("applied:\n%s\nprinted:\n%s", a, p)
	}
	if err := w.Sink.Migrate(t.Context()); err != nil {
		t.Errorf("again: %v", err)
	}
	if err := w.Sink.CheckTables(t.Context()); err == nil || !strings.Contains(err.Error(), "elsewhere") {
		t.Errorf("without the table that Migrate does not create: %v", err)
	}
}

// TestExistingTable: a table that exists already, with types that SQLite allows in tables that are not
// STRICT, and a default.
func TestExistingTable(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t), m)
	storetest.Exec(t, w.DB, `CREATE TABLE player (id INT PRIMARY KEY, name VARCHAR(20), extra TEXT DEFAULT 'x', score NUMERIC, lockkeeper_version INT)`)
	if err := w.Sink.CheckTables(t.Context()); err != nil {
		t.Fatal(err)
	}
	w.SetMarked("player:1", "name", "123", "points", "9007199254740993")
	w.Pass()
	w.WantRows("SELECT id, typeof(name), name, extra, score FROM player", "1 text 123 x 9007199254740993")
}

// TestRowFromBefore: a row has no version, because the column was added to a table with
// rows.
func TestRowFromBefore(t *testing.T) {
	t.Parallel()
	m := flushtest.Players()
	m.Create = false
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		storetest.Exec(t, w.DB, `CREATE TABLE player (id BIGINT PRIMARY KEY, name VARCHAR(100), score BIGINT)`)
		storetest.Exec(t, w.DB, `INSERT INTO player VALUES (1, 'before', 1), (2, 'before', 2)`)
		storetest.Exec(t, w.DB, `ALTER TABLE player ADD COLUMN lockkeeper_version BIGINT`)
		w.SetMarked("player:1", "name", "after")
		w.DeleteMarked("player:2")
		w.Pass()
		w.WantRows(flushtest.SelectPlayers, "1 after -")
		w.WantDirtyAndParked(0, 0)
	}, m)
}

// TestOneTableTwice: two mappings for one table would overwrite each other's rows, and within one batch
// one of the rows would be dropped.
func TestOneTableTwice(t *testing.T) {
	t.Parallel()
	other := flushtest.Players()
	other.Keys, other.Table = "gamer:{id}", "Player"
	w := flushtest.NewWorld(t, flushtest.StartMiniredis(t))
	mappings := []flush.Mapping{flushtest.Players(), other}
	if _, err := flush.New(w.Conn, w.Sink, flush.Config{Job: flushtest.JobName, Mappings: mappings}); err == nil || !strings.Contains(err.Error(), "Player") {
		t.Errorf("flush.New: %v", err)
	}
}

// TestFenceTableLost: Redis and the database have lost the epoch, and the rows have a later one. The
// worker writes them all the same: the fence decides whether a worker may write, and not the version of
// a row.
func TestFenceTableLost(t *testing.T) {
	t.Parallel()
	flushtest.OnEachDatabase(t, func(t *testing.T, w *flushtest.World) {
		w.NewSession()
		w.NewSession()
		w.SetMarked("player:1", "name", "Ann")
		w.SetMarked("player:2", "name", "Bob")
		w.Pass() // epoch 3
		storetest.Exec(t, w.DB, "DELETE FROM lockkeeper_fence WHERE resource LIKE 'flush:%'")
		w.Do("DEL", w.Keys().Epoch)

		w.SetMarked("player:1", "name", "Amy")
		w.DeleteMarked("player:2")
		w.WantStats(w.Pass(), flush.Stats{Keys: 2, Upserts: 1, Deletes: 1})
		w.WantRows(flushtest.SelectPlayers, "1 Amy -")
	})
}
