package sqlfence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"strings"
	"sync"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// on runs a test on each of the named databases. No limit of a session runs out unless the test sets it.
func on(t *testing.T, names []string, f func(*testing.T, storetest.Database)) {
	t.Helper()
	storetest.ForDatabases(t, names, func(t *testing.T, database storetest.Database) {
		database.LongTimeouts = true
		f(t, database)
	})
}

// rounds returns how often a race is run.
func rounds(full int) int {
	if testing.Short() {
		return full / 4
	}
	return full
}

func put(value string) func(context.Context, *sql.Tx) error {
	return func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO t (v) VALUES ('"+value+"')")
		return err
	}
}

func wantRows(t *testing.T, db *sql.DB, want string) {
	t.Helper()
	rows, err := db.QueryContext(t.Context(), "SELECT v FROM t ORDER BY id")
	require.NoError(t, err)
	var values []string
	for rows.Next() {
		var v string
		require.NoError(t, rows.Scan(&v))
		values = append(values, v)
	}
	require.NoError(t, errors.Join(rows.Err(), rows.Close()))
	assert.Equal(t, strings.Join(values, " "), want)
}

func TestClaimAgainIsTheSameClaim(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, claimAgainIsTheSameClaim)
}

func claimAgainIsTheSameClaim(t *testing.T, database storetest.Database) {
	db, s := database.CreateLedger(t)
	h := storetest.NewHolder(10)
	first, second := storetest.RequireClaim(t, s, h), storetest.RequireClaim(t, s, h)
	if first.Epoch() != 1 || second.Epoch() != 1 || h.Raised != 0 {
		t.Errorf("epochs %d and %d, raised %d times; want one claim", first.Epoch(), second.Epoch(), h.Raised)
	}
	for _, c := range []*sqlfence.Claim{first, second, first} {
		assert.NoError(t, c.Write(t.Context(), put("x")))
	}
	wantRows(t, db, "x x x")

	row, err := s.Current(t.Context(), "r")
	if err != nil || row.Fence != 10 || row.Owner != h.Owner() || row.Epoch != 1 || !strings.HasSuffix(row.ClaimedAt, "Z") {
		t.Errorf("Current: %+v, %v", row, err)
	}
	if row, err := s.Current(t.Context(), "other"); err != nil || row != (sqlfence.Row{}) {
		t.Errorf("Current of nothing: %+v, %v", row, err)
	}
	other, err := s.Claim(t.Context(), "other", storetest.NewHolder(1))
	if err != nil || other.Epoch() != 1 {
		t.Errorf("resources are not apart: %v", err)
	}
	assert.NoError(t, first.Write(t.Context(), put("x")), "resources are not apart")
}

func TestNewerClaimFencesTheOlder(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, newerClaimFencesTheOlder)
}

func newerClaimFencesTheOlder(t *testing.T, database storetest.Database) {
	db, s := database.CreateLedger(t)
	a, b := storetest.NewHolder(10), storetest.NewHolder(11)
	old := storetest.RequireClaim(t, s, a)
	require.NoError(t, old.Write(t.Context(), put("a")))
	current := storetest.RequireClaim(t, s, b)
	assert.Equal(t, current.Epoch(), 2)

	err := old.Write(t.Context(), put("stale"))
	wantFenced(t, err, a, b)
	wantFenced(t, old.RaiseEpoch(t.Context(), 100), a, b)
	tx, err := db.BeginTx(t.Context(), nil)
	require.NoError(t, err)
	require.NoError(t, put("stale")(t.Context(), tx))
	wantFenced(t, old.Check(t.Context(), tx), a, b)
	require.NoError(t, tx.Rollback())

	wantRows(t, db, "a")
	if row, _ := s.Current(t.Context(), "r"); row.Epoch != 2 || old.Epoch() != 1 {
		t.Errorf("a refused claim changed the epoch: %+v, its own is %d", row, old.Epoch())
	}
	assert.NoError(t, current.Write(t.Context(), put("b")))
	wantRows(t, db, "a b")
}

func wantFenced(t *testing.T, err error, ours, theirs *storetest.Holder) {
	t.Helper()
	var fenced *sqlfence.FencedError
	require.ErrorIs(t, err, sqlfence.ErrFenced)
	require.True(t, errors.As(err, &fenced))
	assert.Equal(t, fenced.Fence, ours.Fence())
	assert.Equal(t, fenced.Owner, ours.Owner())
	assert.Equal(t, fenced.Resource, "r")
	assert.Equal(t, fenced.Current.Fence, theirs.Fence())
	assert.Equal(t, fenced.Current.Owner, theirs.Owner())
}

func TestRefusedClaim(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, refusedClaim)
}

func refusedClaim(t *testing.T, database storetest.Database) {
	db, s := database.CreateLedger(t)
	for _, fence := range []lockkeeper.Fence{10, 7, 1} { // a duplicate, and going backwards
		storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
		storetest.RequireClaim(t, s, storetest.NewHolder(10))

		lost := storetest.NewHolder(fence)
		lost.Held = false
		_, err := s.Claim(t.Context(), "r", lost)
		assert.ErrorIs(t, err, sqlfence.ErrFenced, fence)
		assert.ErrorIs(t, err, lockkeeper.ErrLost, fence)

		held := storetest.NewHolder(fence)
		c := storetest.RequireClaim(t, s, held)
		if held.Raised != 1 || c.Fence() != 11 || c.Epoch() != 2 {
			t.Errorf("fence %d, held: raised %d times to %d, epoch %d", fence, held.Raised, c.Fence(), c.Epoch())
		}
		assert.NoError(t, c.Write(t.Context(), put("x")), fence)
	}
}

// stuck claims that it has raised its fence, but has not.
type stuck struct{ *storetest.Holder }

func (h stuck) RaiseFence(context.Context, lockkeeper.Fence) error { h.Raised++; return nil }

func TestRefusedClaimGivesUp(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[:1], refusedClaimGivesUp)
}

func refusedClaimGivesUp(t *testing.T, database storetest.Database) {
	_, s := database.CreateLedger(t)
	storetest.RequireClaim(t, s, storetest.NewHolder(10))
	h := stuck{storetest.NewHolder(3)}
	if _, err := s.Claim(t.Context(), "r", h); !errors.Is(err, sqlfence.ErrFenced) || h.Raised != 3 {
		t.Errorf("%v after %d attempts", err, h.Raised)
	}
}

func TestClaimRefusesBadInput(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[:1], claimRefusesBadInput)
}

type ownerless struct{ *storetest.Holder }

func (ownerless) Owner() string { return "" }

func claimRefusesBadInput(t *testing.T, database storetest.Database) {
	_, s := database.CreateLedger(t)
	noOwner := ownerless{storetest.NewHolder(1)}
	for name, try := range map[string]func() (*sqlfence.Claim, error){
		"nil holder":  func() (*sqlfence.Claim, error) { return s.Claim(t.Context(), "r", nil) },
		"no resource": func() (*sqlfence.Claim, error) { return s.Claim(t.Context(), "", storetest.NewHolder(1)) },
		"long resource": func() (*sqlfence.Claim, error) {
			return s.Claim(t.Context(), strings.Repeat("x", 256), storetest.NewHolder(1))
		},
		"no fence":    func() (*sqlfence.Claim, error) { return s.Claim(t.Context(), "r", storetest.NewHolder(0)) },
		"large fence": func() (*sqlfence.Claim, error) { return s.Claim(t.Context(), "r", storetest.NewHolder(1<<63)) },
		"no owner":    func() (*sqlfence.Claim, error) { return s.Claim(t.Context(), "r", noOwner) },
	} {
		_, err := try()
		assert.Error(t, err, name)
		assert.NotErrorIs(t, err, sqlfence.ErrFenced, name)
	}
	_, err := sqlfence.New(nil, sqlfence.SQLite)
	assert.Error(t, err, "a nil database is accepted")
	_, err = sqlfence.New(new(sql.DB), 0)
	assert.Error(t, err, "no dialect is accepted")
	err = storetest.RequireClaim(t, s, storetest.NewHolder(1)).Write(t.Context(), nil)
	assert.Error(t, err, "a nil function is accepted")
}

func TestRaiseEpoch(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, raiseEpoch)
}

func raiseEpoch(t *testing.T, database storetest.Database) {
	_, s := database.CreateLedger(t)
	c := storetest.RequireClaim(t, s, storetest.NewHolder(1))
	for _, step := range []struct{ seen, want int64 }{{41, 42}, {10, 43}, {43, 44}} {
		if err := c.RaiseEpoch(t.Context(), step.seen); err != nil || c.Epoch() != step.want {
			t.Errorf("above %d: %d, %v; want %d", step.seen, c.Epoch(), err, step.want)
		}
	}
	if next := storetest.RequireClaim(t, s, storetest.NewHolder(2)); next.Epoch() != 45 {
		t.Errorf("the next claim has epoch %d", next.Epoch())
	}
}

func TestMigrationPrintedIsApplied(t *testing.T) {
	t.Parallel()
	for _, kind := range storetest.Kinds {
		t.Run(kind, func(t *testing.T) {
			here, there := storetest.NewDatabase(t, kind), storetest.NewDatabase(t, kind)
			applied, printed := here.Open(t), there.Open(t)
			s := here.NewFenceStore(t, applied)
			storetest.Exec(t, printed, s.Migration())
			before := here.Schema(t, applied)
			p := there.Schema(t, printed)
			assert.Equal(t, before, p)
			assert.Contains(t, p, "lockkeeper_fence")
			storetest.RequireClaim(t, s, storetest.NewHolder(5))
			here.NewFenceStore(t, applied) // again
			storetest.Exec(t, printed, s.Migration())
			if here.Schema(t, applied) != before || there.Schema(t, printed) != before {
				t.Error("running it again changed the schema")
			}
			if row, err := s.Current(t.Context(), "r"); err != nil || row.Fence != 5 {
				t.Errorf("running it again changed the rows: %+v, %v", row, err)
			}
		})
	}
}

// TestMigrateTogether: PostgreSQL's IF NOT EXISTS fails if two processes create a table at once.
func TestMigrateTogether(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		var stores []*sqlfence.Store
		for range 8 {
			s, err := sqlfence.New(database.Open(t), database.Kind)
			require.NoError(t, err)
			stores = append(stores, s)
		}
		for range rounds(10) {
			var wg sync.WaitGroup
			for _, s := range stores {
				wg.Go(func() {
					assert.NoError(t, s.Migrate(context.Background()))
				})
			}
			wg.Wait()
			storetest.Exec(t, database.Open(t), "DROP TABLE lockkeeper_fence")
		}
	})
}

// TestNamesAreApart: names that are equal in some collations are different resources.
func TestNamesAreApart(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		_, s := database.CreateLedger(t)
		for i, name := range []string{"r", "R", "r ", " r", "ŕ", "r\t", "ß", "ss", strings.Repeat("ü", 127)} {
			h := storetest.NewHolder(lockkeeper.Fence(100 - i)) // too small if the name were an earlier resource
			c, err := s.Claim(t.Context(), name, h)
			if err != nil || c.Epoch() != 1 || h.Raised != 0 {
				t.Errorf("%q is not a resource of its own: raised %d times, %v", name, h.Raised, err)
			}
			row, err := s.Current(t.Context(), name)
			assert.NoError(t, err, name)
			assert.Equal(t, row.Owner, h.Owner(), name)
		}
	})
}

// TestClaimedAt: the time comes from the database, and can be parsed.
func TestClaimedAt(t *testing.T) {
	t.Parallel()
	on(t, append(storetest.Variants, storetest.Kinds...), func(t *testing.T, database storetest.Database) {
		_, s := database.CreateLedger(t)
		before := time.Now().Truncate(time.Second)
		storetest.RequireClaim(t, s, storetest.NewHolder(1))
		row, err := s.Current(t.Context(), "r")
		require.NoError(t, err)
		at, err := time.Parse(time.RFC3339Nano, row.ClaimedAt)
		if err != nil || at.Before(before) || time.Until(at) > time.Second || !strings.HasSuffix(row.ClaimedAt, "Z") {
			t.Errorf("claimed at %q, %v", row.ClaimedAt, err)
		}
	})
}

func TestTableIsMissing(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, tableIsMissing)
}

func tableIsMissing(t *testing.T, database storetest.Database) {
	s, err := sqlfence.New(database.Open(t), database.Kind)
	require.NoError(t, err)
	_, current := s.Current(t.Context(), "r")
	_, claimed := s.Claim(t.Context(), "r", storetest.NewHolder(1))
	for _, err := range []error{current, claimed} {
		if err == nil || !strings.Contains(err.Error(), "lockkeeper_fence") || !strings.Contains(err.Error(), "migrat") {
			t.Errorf("%v; want an error that says to migrate", err)
		}
	}
}

func TestWriteRollsBack(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, writeRollsBack)
}

func writeRollsBack(t *testing.T, database storetest.Database) {
	db, s := database.CreateLedger(t)
	c := storetest.RequireClaim(t, s, storetest.NewHolder(1))
	boom := errors.New("boom")

	err := c.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
		return errors.Join(put("failed")(ctx, tx), boom)
	})
	assert.ErrorIs(t, err, boom)
	assert.NotErrorIs(t, err, sqlfence.ErrFenced)

	func() {
		defer func() {
			if r := recover(); r != boom {
				t.Errorf("recovered %v", r)
			}
		}()
		_ = c.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
			assert.NoError(t, put("panicked")(ctx, tx))
			panic(boom)
		})
	}()

	ctx, cancel := context.WithCancel(t.Context())
	err = c.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		defer cancel()
		return put("cancelled")(ctx, tx)
	})
	assert.ErrorIs(t, err, context.Canceled)
	assert.NotErrorIs(t, err, sqlfence.ErrFenced)

	wantRows(t, db, "")
	assert.NoError(t, c.Write(t.Context(), put("x")), "the write lock was left behind")
	wantRows(t, db, "x")
}

// TestClaimWaitsForTheWriter: if a claim comes while a write transaction is about to commit, it waits,
// and the written rows stay.
func TestClaimWaitsForTheWriter(t *testing.T) {
	on(t, append(storetest.Variants, storetest.Kinds...), func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		old := storetest.RequireClaim(t, s, storetest.NewHolder(1))
		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }() // already committed if the test passes
		require.NoError(t, errors.Join(put("a")(t.Context(), tx), old.Check(t.Context(), tx)))
		claimed := make(chan error, 1)
		other := database.NewFenceStore(t, database.Open(t))
		go func() {
			_, err := other.Claim(context.Background(), "r", storetest.NewHolder(2))
			claimed <- err
		}()
		database.WaitForBlockedSession(t, db)
		select {
		case err := <-claimed:
			t.Errorf("claimed during a write: %v", err)
		case <-storetest.After(50):
		}
		require.NoError(t, tx.Commit())
		assert.NoError(t, <-claimed)
		assert.ErrorIs(t, old.Write(t.Context(), put("stale")), sqlfence.ErrFenced)
		wantRows(t, db, "a")
	})
}

// TestWritesOfAClaimAreTogether: after their checks, two transactions of one claim do not wait for each
// other's commit. SQLite allows one writer at a time.
func TestWritesOfAClaimAreTogether(t *testing.T) {
	t.Parallel()
	on(t, append(storetest.Variants, storetest.Kinds[1:]...), func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		c := storetest.RequireClaim(t, s, storetest.NewHolder(1))
		var open []*sql.Tx
		for range 2 {
			tx, err := db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			defer func() { _ = tx.Rollback() }() // already committed if the test passes
			require.NoError(t, errors.Join(put("x")(t.Context(), tx), c.Check(t.Context(), tx)))
			open = append(open, tx)
		}
		assert.NoError(t, errors.Join(open[0].Commit(), open[1].Commit()))
		wantRows(t, db, "x x")
	})
}

// TestCheckSeesWhatItHasWaitedFor: an old worker's check comes during the transaction of a newer claim.
// The check has to wait, and then to see whether the claim was committed.
func TestCheckSeesWhatItHasWaitedFor(t *testing.T) {
	on(t, append(storetest.Variants, storetest.Kinds[1:]...), func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		for _, commits := range []bool{true, false} {
			storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
			old := storetest.RequireClaim(t, s, storetest.NewHolder(1))
			claiming, err := db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			if _, err := claiming.ExecContext(t.Context(), "UPDATE lockkeeper_fence SET fence = 2, owner = 'new'"); err != nil {
				t.Fatal(err)
			}
			written := make(chan error, 1)
			go func() {
				written <- old.Write(context.Background(), func(ctx context.Context, tx *sql.Tx) error {
					var n int // a snapshot from before the claim, if the database uses any
					return errors.Join(tx.QueryRowContext(ctx, "SELECT count(*) FROM lockkeeper_fence WHERE fence = 1").Scan(&n),
						put("x")(ctx, tx))
				})
			}()
			database.WaitForBlockedSession(t, db)
			end, want := claiming.Rollback, "x"
			if commits {
				end, want = claiming.Commit, ""
			}
			require.NoError(t, end())
			err = <-written
			var fenced *sqlfence.FencedError
			if errors.As(err, &fenced) != commits || commits && fenced.Current.Owner != "new" || !commits && err != nil {
				t.Errorf("commits %v: %v", commits, err)
			}
			wantRows(t, db, want)
		}
	})
}

// TestClaimDuringAWrite: if writers do not exclude each other, a claim succeeds during a write
// transaction, whose check then refuses it.
func TestClaimDuringAWrite(t *testing.T) {
	t.Parallel()
	on(t, append(storetest.Variants, storetest.Kinds[1:]...), func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		old := storetest.RequireClaim(t, s, storetest.NewHolder(1))
		err := old.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
			if err := put("stale")(ctx, tx); err != nil {
				return err
			}
			storetest.RequireClaim(t, s, storetest.NewHolder(2))
			return nil
		})
		assert.ErrorIs(t, err, sqlfence.ErrFenced)
		wantRows(t, db, "")
	})
}

// TestManyClaimsAtOnce: many claims make the row of a new resource at once. The largest fence wins,
// although the row may appear between a claim's two looks at it. On InnoDB there would be deadlocks if
// the same transaction made the row first.
func TestManyClaimsAtOnce(t *testing.T) {
	on(t, append(storetest.Variants, storetest.Kinds...), func(t *testing.T, database storetest.Database) {
		var stores []*sqlfence.Store
		for range 12 {
			stores = append(stores, database.NewFenceStore(t, database.Open(t)))
		}
		deadlocks := deadlocksOf(t, database)
		for round := range rounds(20) {
			resource := fmt.Sprint("r", round)
			var wg sync.WaitGroup
			for i, s := range stores {
				wg.Go(func() {
					h := storetest.NewHolder(lockkeeper.Fence(1 + i))
					h.Held = false
					if _, err := s.Claim(context.Background(), resource, h); err != nil && !errors.Is(err, sqlfence.ErrFenced) {
						t.Error(err)
					}
				})
			}
			wg.Wait()
			row, err := stores[0].Current(t.Context(), resource)
			assert.NoError(t, err)
			assert.Equal(t, row.Fence, lockkeeper.Fence(len(stores)))
		}
		assert.Equal(t, deadlocksOf(t, database)-deadlocks, 0)
	})
}

// deadlocksOf returns how many deadlocks a server has had; 0 if it does not tell.
func deadlocksOf(t *testing.T, database storetest.Database) int {
	t.Helper()
	db := database.Open(t)
	switch database.Kind {
	case sqlfence.Postgres:
		return storetest.QueryValue[int](t, db, "SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()")
	case sqlfence.MariaDB:
		return storetest.QueryValue[int](t, db, "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'INNODB_DEADLOCKS'")
	case sqlfence.MySQL:
		return storetest.QueryValue[int](t, db, "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks'")
	}
	return 0
}

// A *lockkeeper.Lease is a holder.
var _ sqlfence.Holder = (*lockkeeper.Lease)(nil)

// TestSQLiteTypes: the table refuses values of other types without being STRICT, which SQLite supports
// only since 3.37 (https://www.sqlite.org/releaselog/3_37_2.html).
func TestSQLiteTypes(t *testing.T) {
	database := storetest.NewDatabase(t, "SQLite")
	db, _ := database.CreateLedger(t)
	assert.NotContains(t, database.Schema(t, db), "STRICT")
	for _, values := range []string{"x'61', 1, 'a', 1, 'a'", "'a', 'b', 'a', 1, 'a'", "'a', 1.5, 'a', 1, 'a'", "'a', 1, x'61', 1, 'a'", "'a', 1, 'a', 'b', 'a'", "'a', 1, 'a', 1, x'61'", "NULL, 1, 'a', 1, 'a'"} {
		_, err := db.ExecContext(t.Context(), "INSERT INTO lockkeeper_fence VALUES ("+values+")")
		assert.Error(t, err, values)
	}
}

func TestClaimsOfEachKindOfLock(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds[:1], func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		ctx := t.Context()
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{TTL: time.Hour})
		require.NoError(t, err)
		defer locks.Close(ctx)
		take := func(lock *lockkeeper.Lock) *lockkeeper.Lease {
			lease, err := lock.Try(ctx)
			require.NoError(t, err)
			return lease
		}
		claimSlot := func(lease *lockkeeper.Lease) *sqlfence.Claim {
			claim, err := s.Claim(ctx, fmt.Sprint("exports/", lease.Slot()), lease)
			require.NoError(t, err)
			return claim
		}

		// A slot's next holder fences only the former holder of that slot, here by a ticket.
		exports := locks.Semaphore("exports", 2)
		kept, leaving := claimSlot(take(exports)), take(exports)
		former := claimSlot(leaving)
		ticket, _ := leaving.Pass(ctx, time.Hour)
		adopted, err := locks.Adopt(ctx, ticket)
		require.NoError(t, err)
		err = errors.Join(claimSlot(adopted).Write(ctx, put("adopted")), kept.Write(ctx, put("kept")))
		assert.NoError(t, err)
		err = former.Write(ctx, put("former"))
		assert.ErrorIs(t, err, sqlfence.ErrFenced, "the former holder of the slot")
		wantRows(t, db, "adopted kept")

		all := take(locks.All(locks.Mutex("a"), locks.Shared("b")))
		for lease, want := range map[*lockkeeper.Lease]string{all: "Lease.Of", all.Of("b"): "shared (read) lock", all.Of("c"): "nil lease", all.Of("a"): "<nil>"} {
			_, err := s.Claim(ctx, "r", lease)
			assert.Contains(t, fmt.Sprint(err), want, err)
		}
	})
}
