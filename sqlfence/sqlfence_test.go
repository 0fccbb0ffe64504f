package sqlfence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"slices"
	"strconv"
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

// Sets of databases, in addition to storetest.Kinds.
var (
	sqliteOnly         = storetest.Kinds[:1]
	servers            = storetest.Kinds[1:]
	serversAndVariants = slices.Concat(storetest.Variants, servers)
	kindsAndVariants   = slices.Concat(storetest.Variants, storetest.Kinds)
)

// rounds returns how many times to repeat a race.
func rounds(full int) int {
	if testing.Short() {
		return full / 4
	}
	return full
}

func insert(value string) func(context.Context, *sql.Tx) error {
	return func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "INSERT INTO t (v) VALUES ('"+value+"')")
		return err
	}
}

func assertRows(t *testing.T, db *sql.DB, want string) {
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

func TestClaimIsIdempotent(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		holder := storetest.NewHolder(10)

		first := storetest.RequireClaim(t, fences, holder)
		second := storetest.RequireClaim(t, fences, holder)

		assert.Equal(t, first.Epoch(), 1)
		assert.Equal(t, second.Epoch(), 1)
		assert.Equal(t, holder.Raised, 0)
		for _, claim := range []*sqlfence.Claim{first, second, first} {
			assert.NoError(t, claim.Write(t.Context(), insert("x")))
		}
		assertRows(t, db, "x x x")

		row := currentRow(t, fences, "r")
		assert.Equal(t, row.Fence, 10)
		assert.Equal(t, row.Owner, holder.Owner())
		assert.Equal(t, row.Epoch, 1)
		assert.True(t, strings.HasSuffix(row.ClaimedAt, "Z"), "the time must be in UTC", row.ClaimedAt)

		// Other resources are independent.
		assert.Equal(t, currentRow(t, fences, "other"), sqlfence.Row{})
		other, err := fences.Claim(t.Context(), "other", storetest.NewHolder(1))
		require.NoError(t, err)
		assert.Equal(t, other.Epoch(), 1)
		assert.NoError(t, first.Write(t.Context(), insert("x")))
	})
}

func TestNewerClaimFencesTheOlder(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		oldHolder, newHolder := storetest.NewHolder(10), storetest.NewHolder(11)
		old := storetest.RequireClaim(t, fences, oldHolder)
		require.NoError(t, old.Write(t.Context(), insert("a")))

		current := storetest.RequireClaim(t, fences, newHolder)

		assert.Equal(t, current.Epoch(), 2)
		assertFenced(t, old.Write(t.Context(), insert("stale")), oldHolder, newHolder)
		assertFenced(t, old.RaiseEpoch(t.Context(), 100), oldHolder, newHolder)

		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		require.NoError(t, insert("stale")(t.Context(), tx))
		assertFenced(t, old.Check(t.Context(), tx), oldHolder, newHolder)
		require.NoError(t, tx.Rollback())

		// The rejected calls changed nothing.
		assertRows(t, db, "a")
		assert.Equal(t, currentRow(t, fences, "r").Epoch, 2)
		assert.Equal(t, old.Epoch(), 1)

		assert.NoError(t, current.Write(t.Context(), insert("b")))
		assertRows(t, db, "a b")
	})
}

func currentRow(t *testing.T, fences *sqlfence.Store, resource string) sqlfence.Row {
	t.Helper()
	row, err := fences.Current(t.Context(), resource)
	require.NoError(t, err, resource)
	return row
}

func assertFenced(t *testing.T, err error, ours, theirs *storetest.Holder) {
	t.Helper()
	var fenced *sqlfence.FencedError
	require.ErrorIs(t, err, sqlfence.ErrFenced)
	require.True(t, errors.As(err, &fenced), "want a FencedError", err)

	assert.Equal(t, fenced.Fence, ours.Fence())
	assert.Equal(t, fenced.Owner, ours.Owner())
	assert.Equal(t, fenced.Resource, "r")
	assert.Equal(t, fenced.Current.Fence, theirs.Fence())
	assert.Equal(t, fenced.Current.Owner, theirs.Owner())
}

func TestRejectedClaimRaisesTokenOnlyIfLockIsHeld(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		const stored = 10
		db, fences := database.CreateLedger(t)
		for name, fence := range map[string]lockkeeper.Fence{"duplicate": stored, "lower": 7, "lowest": 1} {
			t.Run(name, func(t *testing.T) {
				storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
				storetest.RequireClaim(t, fences, storetest.NewHolder(stored))

				lost := storetest.NewHolder(fence)
				lost.Held = false
				_, err := fences.Claim(t.Context(), "r", lost)
				assert.ErrorIs(t, err, sqlfence.ErrFenced)
				assert.ErrorIs(t, err, lockkeeper.ErrLost)

				held := storetest.NewHolder(fence)
				claim := storetest.RequireClaim(t, fences, held)
				assert.Equal(t, held.Raised, 1)
				assert.Equal(t, claim.Fence(), stored+1)
				assert.Equal(t, claim.Epoch(), 2)
				assert.NoError(t, claim.Write(t.Context(), insert("x")))
			})
		}
	})
}

// A stuckHolder reports success from RaiseFence, but keeps its fencing token.
type stuckHolder struct{ *storetest.Holder }

func (h stuckHolder) RaiseFence(context.Context, lockkeeper.Fence) error { h.Raised++; return nil }

func TestRejectedClaimGivesUpIfTokenStaysLow(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, sqliteOnly, func(t *testing.T, database storetest.Database) {
		const maxRaises = 3
		_, fences := database.CreateLedger(t)
		storetest.RequireClaim(t, fences, storetest.NewHolder(10))
		h := stuckHolder{storetest.NewHolder(3)}

		_, err := fences.Claim(t.Context(), "r", h)

		assert.ErrorIs(t, err, sqlfence.ErrFenced)
		assert.Equal(t, h.Raised, maxRaises)
	})
}

type ownerlessHolder struct{ *storetest.Holder }

func (ownerlessHolder) Owner() string { return "" }

func TestInvalidArgumentsAreRejected(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, sqliteOnly, func(t *testing.T, database storetest.Database) {
		_, fences := database.CreateLedger(t)
		for _, tt := range []struct {
			name, resource string
			holder         sqlfence.Holder
		}{
			{name: "nil holder", resource: "r"},
			{name: "no resource", holder: storetest.NewHolder(1)},
			{name: "resource too long", resource: strings.Repeat("x", 256), holder: storetest.NewHolder(1)},
			{name: "no token", resource: "r", holder: storetest.NewHolder(0)},
			{name: "token too large", resource: "r", holder: storetest.NewHolder(1 << 63)},
			{name: "no owner", resource: "r", holder: ownerlessHolder{storetest.NewHolder(1)}},
		} {
			t.Run(tt.name, func(t *testing.T) {
				_, err := fences.Claim(t.Context(), tt.resource, tt.holder)

				assert.Error(t, err)
				assert.NotErrorIs(t, err, sqlfence.ErrFenced)
			})
		}

		_, err := sqlfence.New(nil, sqlfence.SQLite)
		assert.Error(t, err, "nil database")

		_, err = sqlfence.New(new(sql.DB), 0)
		assert.Error(t, err, "no dialect")

		err = storetest.RequireClaim(t, fences, storetest.NewHolder(1)).Write(t.Context(), nil)
		assert.Error(t, err, "nil callback")
	})
}

func TestRaiseEpochExceedsSeenAndCurrentEpoch(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		_, fences := database.CreateLedger(t)
		claim := storetest.RequireClaim(t, fences, storetest.NewHolder(1))

		for _, step := range []struct{ seen, want int64 }{
			{seen: 41, want: 42},
			{seen: 10, want: 43},
			{seen: 43, want: 44},
		} {
			assert.NoError(t, claim.RaiseEpoch(t.Context(), step.seen), step)
			assert.Equal(t, claim.Epoch(), step.want)
		}

		next := storetest.RequireClaim(t, fences, storetest.NewHolder(2))
		assert.Equal(t, next.Epoch(), 45)
	})
}

func TestPrintedMigrationMatchesMigrate(t *testing.T) {
	t.Parallel()
	for _, kind := range storetest.Kinds {
		t.Run(kind, func(t *testing.T) {
			automatic, manual := storetest.NewDatabase(t, kind), storetest.NewDatabase(t, kind)
			automaticDB, manualDB := automatic.Open(t), manual.Open(t)

			fences := automatic.NewFenceStore(t, automaticDB) // calls Migrate
			storetest.Exec(t, manualDB, fences.Migration())

			schema := automatic.Schema(t, automaticDB)
			assert.Equal(t, manual.Schema(t, manualDB), schema)
			assert.Contains(t, schema, "lockkeeper_fence")

			// Migrating again changes neither the schema nor the rows.
			storetest.RequireClaim(t, fences, storetest.NewHolder(5))
			automatic.NewFenceStore(t, automaticDB)
			storetest.Exec(t, manualDB, fences.Migration())

			assert.Equal(t, automatic.Schema(t, automaticDB), schema)
			assert.Equal(t, manual.Schema(t, manualDB), schema)
			assert.Equal(t, currentRow(t, fences, "r").Fence, 5)
		})
	}
}

// PostgreSQL's IF NOT EXISTS fails if two processes create the same table concurrently.
func TestConcurrentMigrationsSucceed(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		var stores []*sqlfence.Store
		for range 8 {
			fences, err := sqlfence.New(database.Open(t), database.Kind)
			require.NoError(t, err)
			stores = append(stores, fences)
		}

		for range rounds(10) {
			var wg sync.WaitGroup
			for _, fences := range stores {
				wg.Go(func() {
					assert.NoError(t, fences.Migrate(context.Background()))
				})
			}
			wg.Wait()
			storetest.Exec(t, database.Open(t), "DROP TABLE lockkeeper_fence")
		}
	})
}

// Supabase grants new tables to two roles: https://supabase.com/docs/guides/api/securing-your-api
// Roles belong to the whole server, so the cases share them.
func TestMigrateHidesTheTableFromAPublicAPI(t *testing.T) {
	t.Parallel()
	const asApp = "GRANT CREATE ON SCHEMA public TO fence_app; SET ROLE fence_app"
	// The trigger stands in for another process, whose concurrent REVOKE makes this one fail.
	const failRevokes = `CREATE SEQUENCE revokes;
		CREATE FUNCTION fail() RETURNS event_trigger LANGUAGE plpgsql AS
			$$BEGIN IF nextval('revokes') <= %d THEN RAISE 'tuple concurrently updated'; END IF; END$$;
		CREATE EVENT TRIGGER fail ON ddl_command_start WHEN TAG IN ('REVOKE') EXECUTE FUNCTION fail()`
	for _, tt := range []struct {
		name        string
		setup       string
		wantExposed bool
		wantErr     string
	}{
		{name: "new table", setup: "DROP TABLE lockkeeper_fence"},
		{name: "existing table", setup: "SELECT 1"},
		{name: "first revoke fails", setup: fmt.Sprintf(failRevokes, 1)},
		{name: "every revoke fails", setup: fmt.Sprintf(failRevokes, 1000), wantExposed: true, wantErr: "revoke the privileges"},
		{name: "another role owns the table", setup: asApp, wantExposed: true},
		{name: "catalog is hidden", setup: "REVOKE SELECT ON pg_roles FROM PUBLIC; " + asApp, wantExposed: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			db := storetest.NewDatabase(t, "PostgreSQL").Open(t)
			db.SetMaxOpenConns(1) // SET ROLE applies to one connection
			fences, err := sqlfence.New(db, sqlfence.Postgres)
			require.NoError(t, err)
			storetest.Exec(t, db, `DO $$ BEGIN CREATE ROLE anon; CREATE ROLE authenticated; CREATE ROLE fence_app;
				EXCEPTION WHEN duplicate_object THEN END $$`)
			storetest.Exec(t, db, "ALTER DEFAULT PRIVILEGES IN SCHEMA public GRANT ALL ON TABLES TO anon, authenticated")
			storetest.Exec(t, db, fences.Migration())
			storetest.Exec(t, db, tt.setup)

			err = fences.Migrate(t.Context())

			if tt.wantErr == "" {
				assert.NoError(t, err)
			} else {
				assert.ErrorContains(t, err, tt.wantErr)
			}
			for _, role := range []string{"anon", "authenticated"} {
				const query = "SELECT has_table_privilege($1, 'lockkeeper_fence', 'SELECT, INSERT, UPDATE, DELETE')"
				var isExposed bool
				require.NoError(t, db.QueryRowContext(t.Context(), query, role).Scan(&isExposed))
				assert.Equal(t, isExposed, tt.wantExposed, role)
			}
		})
	}
}

// These names are equal in some collations.
func TestSimilarNamesAreDistinctResources(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		_, fences := database.CreateLedger(t)
		for i, name := range []string{"r", "R", "r ", " r", "ŕ", "r\t", "ß", "ss", strings.Repeat("ü", 127)} {
			holder := storetest.NewHolder(lockkeeper.Fence(100 - i)) // too low if the name matches an earlier one

			claim, err := fences.Claim(t.Context(), name, holder)

			resource := strconv.Quote(name)
			require.NoError(t, err, resource)
			assert.Equal(t, claim.Epoch(), 1, resource)
			assert.Equal(t, holder.Raised, 0, resource)
			assert.Equal(t, currentRow(t, fences, name).Owner, holder.Owner(), resource)
		}
	})
}

func TestClaimedAtIsCurrentTimeInUTC(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, kindsAndVariants, func(t *testing.T, database storetest.Database) {
		_, fences := database.CreateLedger(t)
		before := time.Now().Truncate(time.Second)

		storetest.RequireClaim(t, fences, storetest.NewHolder(1))

		row := currentRow(t, fences, "r")
		claimedAt, err := time.Parse(time.RFC3339Nano, row.ClaimedAt)
		require.NoError(t, err)
		assert.GreaterOrEqual(t, claimedAt.Sub(before), 0)
		assert.LessOrEqual(t, time.Until(claimedAt), time.Second)
		assert.True(t, strings.HasSuffix(row.ClaimedAt, "Z"), "the time must be in UTC", row.ClaimedAt)
	})
}

func TestMissingTableErrorSuggestsMigration(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		fences, err := sqlfence.New(database.Open(t), database.Kind)
		require.NoError(t, err)

		_, err = fences.Current(t.Context(), "r")
		assert.ErrorContains(t, err, "lockkeeper_fence")
		assert.ErrorContains(t, err, "migrat")

		_, err = fences.Claim(t.Context(), "r", storetest.NewHolder(1))
		assert.ErrorContains(t, err, "lockkeeper_fence")
		assert.ErrorContains(t, err, "migrat")
	})
}

func TestWriteRollsBack(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		claim := storetest.RequireClaim(t, fences, storetest.NewHolder(1))
		errCallback := errors.New("boom")

		err := claim.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
			return errors.Join(insert("failed")(ctx, tx), errCallback)
		})
		assert.ErrorIs(t, err, errCallback)
		assert.NotErrorIs(t, err, sqlfence.ErrFenced)

		func() {
			defer func() { assert.Equal(t, recover(), any(errCallback)) }()
			_ = claim.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
				assert.NoError(t, insert("panicked")(ctx, tx))
				panic(errCallback)
			})
		}()

		ctx, cancel := context.WithCancel(t.Context())
		err = claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
			defer cancel()
			return insert("canceled")(ctx, tx)
		})
		assert.ErrorIs(t, err, context.Canceled)
		assert.NotErrorIs(t, err, sqlfence.ErrFenced)

		assertRows(t, db, "")
		assert.NoError(t, claim.Write(t.Context(), insert("x")), "the write lock must have been released")
		assertRows(t, db, "x")
	})
}

// A claim waits for a transaction that has passed its check, and that transaction's rows are kept.
func TestClaimWaitsForTheWriter(t *testing.T) {
	storetest.ForDatabases(t, kindsAndVariants, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		old := storetest.RequireClaim(t, fences, storetest.NewHolder(1))
		tx, err := db.BeginTx(t.Context(), nil)
		require.NoError(t, err)
		defer func() { _ = tx.Rollback() }() // already committed if the test passes
		require.NoError(t, errors.Join(insert("a")(t.Context(), tx), old.Check(t.Context(), tx)))

		claimed := make(chan error, 1)
		other := database.NewFenceStore(t, database.Open(t))
		go func() {
			_, err := other.Claim(context.Background(), "r", storetest.NewHolder(2))
			claimed <- err
		}()
		database.WaitForBlockedSession(t, db)
		select {
		case err := <-claimed:
			t.Fatalf("Claim returned %v during a write, want it to block", err)
		case <-storetest.After(50):
		}

		require.NoError(t, tx.Commit())
		assert.NoError(t, <-claimed)
		assert.ErrorIs(t, old.Write(t.Context(), insert("stale")), sqlfence.ErrFenced)
		assertRows(t, db, "a")
	})
}

// SQLite is excluded, because it allows only one writer at a time.
func TestWritesOfOneClaimDoNotBlockEachOther(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, serversAndVariants, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		claim := storetest.RequireClaim(t, fences, storetest.NewHolder(1))

		var open []*sql.Tx
		for range 2 {
			tx, err := db.BeginTx(t.Context(), nil)
			require.NoError(t, err)
			defer func() { _ = tx.Rollback() }() // already committed if the test passes
			require.NoError(t, errors.Join(insert("x")(t.Context(), tx), claim.Check(t.Context(), tx)))
			open = append(open, tx)
		}

		assert.NoError(t, errors.Join(open[0].Commit(), open[1].Commit()))
		assertRows(t, db, "x x")
	})
}

// A check that overlaps a newer claim's transaction must wait for it, and then see whether it committed.
func TestCheckWaitsForConcurrentClaim(t *testing.T) {
	storetest.ForDatabases(t, serversAndVariants, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		for _, tt := range []struct {
			name       string
			end        func(*sql.Tx) error
			wantFenced bool
			wantRows   string
		}{
			{name: "claim commits", end: (*sql.Tx).Commit, wantFenced: true},
			{name: "claim rolls back", end: (*sql.Tx).Rollback, wantRows: "x"},
		} {
			t.Run(tt.name, func(t *testing.T) {
				storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
				old := storetest.RequireClaim(t, fences, storetest.NewHolder(1))
				claiming, err := db.BeginTx(t.Context(), nil)
				require.NoError(t, err)
				_, err = claiming.ExecContext(t.Context(), "UPDATE lockkeeper_fence SET fence = 2, owner = 'new'")
				require.NoError(t, err)

				written := make(chan error, 1)
				go func() {
					written <- old.Write(context.Background(), func(ctx context.Context, tx *sql.Tx) error {
						// The read takes a snapshot from before the claim, if the database uses snapshots.
						row := tx.QueryRowContext(ctx, "SELECT count(*) FROM lockkeeper_fence WHERE fence = 1")
						return errors.Join(row.Scan(new(int)), insert("x")(ctx, tx))
					})
				}()
				database.WaitForBlockedSession(t, db)
				require.NoError(t, tt.end(claiming))
				err = <-written

				if tt.wantFenced {
					var fenced *sqlfence.FencedError
					require.True(t, errors.As(err, &fenced), "want a FencedError", err)
					assert.Equal(t, fenced.Current.Owner, "new")
				} else {
					assert.NoError(t, err)
				}
				assertRows(t, db, tt.wantRows)
			})
		}
	})
}

// Where writers run concurrently, a claim can succeed during a write transaction, whose check then fails.
func TestClaimFencesWriteInProgress(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, serversAndVariants, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		old := storetest.RequireClaim(t, fences, storetest.NewHolder(1))

		err := old.Write(t.Context(), func(ctx context.Context, tx *sql.Tx) error {
			if err := insert("stale")(ctx, tx); err != nil {
				return err
			}
			storetest.RequireClaim(t, fences, storetest.NewHolder(2))
			return nil
		})

		assert.ErrorIs(t, err, sqlfence.ErrFenced)
		assertRows(t, db, "")
	})
}

// The claims race to insert the row of a new resource, so it may appear between a claim's two reads. InnoDB would
// deadlock if the claim's own transaction inserted the row first.
func TestHighestTokenWinsConcurrentClaims(t *testing.T) {
	storetest.ForDatabases(t, kindsAndVariants, func(t *testing.T, database storetest.Database) {
		var stores []*sqlfence.Store
		for range 12 {
			stores = append(stores, database.NewFenceStore(t, database.Open(t)))
		}
		deadlocks := deadlockCount(t, database)

		for round := range rounds(20) {
			resource := fmt.Sprint("r", round)
			var wg sync.WaitGroup
			for i, fences := range stores {
				wg.Go(func() {
					holder := storetest.NewHolder(lockkeeper.Fence(1 + i))
					holder.Held = false
					_, err := fences.Claim(context.Background(), resource, holder)
					assert.NoError(t, ignoreFenced(err))
				})
			}
			wg.Wait()

			assert.Equal(t, currentRow(t, stores[0], resource).Fence, lockkeeper.Fence(len(stores)))
		}

		assert.Equal(t, deadlockCount(t, database), deadlocks, "the claims must not deadlock")
	})
}

// ignoreFenced drops the error that the loser of a race is expected to get.
func ignoreFenced(err error) error {
	if errors.Is(err, sqlfence.ErrFenced) {
		return nil
	}
	return err
}

// deadlockCount returns the server's deadlock counter, or 0 if it has none.
func deadlockCount(t *testing.T, database storetest.Database) int {
	t.Helper()
	var query string
	switch database.Kind {
	case sqlfence.Postgres:
		query = "SELECT deadlocks FROM pg_stat_database WHERE datname = current_database()"
	case sqlfence.MariaDB:
		query = "SELECT variable_value FROM information_schema.global_status WHERE variable_name = 'INNODB_DEADLOCKS'"
	case sqlfence.MySQL:
		query = "SELECT count FROM information_schema.innodb_metrics WHERE name = 'lock_deadlocks'"
	default:
		return 0
	}
	return storetest.QueryValue[int](t, database.Open(t), query)
}

// A *lockkeeper.Lease is a holder.
var _ sqlfence.Holder = (*lockkeeper.Lease)(nil)

// The table enforces its column types without STRICT, which SQLite supports
// only since 3.37 (https://www.sqlite.org/releaselog/3_37_2.html).
func TestSQLiteTableRejectsWrongTypes(t *testing.T) {
	database := storetest.NewDatabase(t, "SQLite")
	db, _ := database.CreateLedger(t)
	assert.NotContains(t, database.Schema(t, db), "STRICT")

	for name, values := range map[string]string{
		"blob as resource": "x'61', 1, 'a', 1, 'a'",
		"text as token":    "'a', 'b', 'a', 1, 'a'",
		"float as token":   "'a', 1.5, 'a', 1, 'a'",
		"blob as owner":    "'a', 1, x'61', 1, 'a'",
		"text as epoch":    "'a', 1, 'a', 'b', 'a'",
		"blob as time":     "'a', 1, 'a', 1, x'61'",
		"NULL as resource": "NULL, 1, 'a', 1, 'a'",
	} {
		t.Run(name, func(t *testing.T) {
			_, err := db.ExecContext(t.Context(), "INSERT INTO lockkeeper_fence VALUES ("+values+")")
			assert.Error(t, err)
		})
	}
}

func TestClaimsOfEachKindOfLock(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, sqliteOnly, func(t *testing.T, database storetest.Database) {
		db, fences := database.CreateLedger(t)
		ctx := t.Context()
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{TTL: time.Hour})
		require.NoError(t, err)
		defer locks.Close(ctx)

		acquire := func(lock *lockkeeper.Lock) *lockkeeper.Lease {
			lease, err := lock.Try(ctx)
			require.NoError(t, err)
			return lease
		}
		claimSlot := func(lease *lockkeeper.Lease) *sqlfence.Claim {
			claim, err := fences.Claim(ctx, fmt.Sprint("exports/", lease.Slot()), lease)
			require.NoError(t, err)
			return claim
		}

		// A semaphore slot's next holder, here after a handoff by ticket, fences only that slot's former holder.
		exports := locks.Semaphore("exports", 2)
		kept := claimSlot(acquire(exports))
		leaving := acquire(exports)
		former := claimSlot(leaving)
		ticket, _ := leaving.Pass(ctx, time.Hour)
		adopted, err := locks.Adopt(ctx, ticket)
		require.NoError(t, err)

		assert.NoError(t, claimSlot(adopted).Write(ctx, insert("adopted")))
		assert.NoError(t, kept.Write(ctx, insert("kept")))
		assert.ErrorIs(t, former.Write(ctx, insert("former")), sqlfence.ErrFenced)
		assertRows(t, db, "adopted kept")

		// In a lease on several locks, only the exclusive parts can claim.
		all := acquire(locks.All(locks.Mutex("a"), locks.Shared("b")))
		_, err = fences.Claim(ctx, "r", all)
		assert.ErrorContains(t, err, "Lease.Of")
		_, err = fences.Claim(ctx, "r", all.Of("b"))
		assert.ErrorContains(t, err, "shared (read) lock")
		_, err = fences.Claim(ctx, "r", all.Of("c"))
		assert.ErrorContains(t, err, "nil lease")
		_, err = fences.Claim(ctx, "r", all.Of("a"))
		assert.NoError(t, err)
	})
}
