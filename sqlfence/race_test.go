package sqlfence_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	"os/exec"
	"strconv"
	"strings"
	"sync"
	"sync/atomic"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/storetest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// unreliableHolder returns a holder of the worst possible lock: it excludes nobody, and its fencing tokens repeat
// and decrease.
func unreliableHolder() *storetest.Holder {
	holder := storetest.NewHolder(lockkeeper.Fence(1 + rand.IntN(5)))
	holder.Held = rand.IntN(4) > 0
	return holder
}

func readCounter(ctx context.Context, db *sql.DB) (n int, err error) {
	err = db.QueryRowContext(ctx, "SELECT n FROM counter").Scan(&n)
	return n, err
}

func setCounter(ctx context.Context, tx *sql.Tx, n int) error {
	_, err := tx.ExecContext(ctx, fmt.Sprintf("UPDATE counter SET n = %d", n))
	return err
}

// A counterWorker increments the counter by read-modify-write. Each method is one strategy, and returns the number of
// increments that succeeded.
type counterWorker struct {
	db     *sql.DB
	fences *sqlfence.Store
	pause  func() // called where a delay is most harmful
}

// claimFirst is the correct strategy: claim, read, and write through the claim.
func (w counterWorker) claimFirst(ctx context.Context, holder *storetest.Holder) (done int, err error) {
	claim, err := w.fences.Claim(ctx, "r", holder)
	if err != nil {
		return 0, err
	}

	for range 1 + rand.IntN(3) {
		w.pause()
		n, err := readCounter(ctx, w.db)
		if err != nil {
			return done, err
		}
		w.pause()
		err = claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error { return setCounter(ctx, tx, n+1) })
		if err != nil {
			return done, err
		}
		done++
	}
	return done, nil
}

// claimLate is incorrect: it reads before it claims.
func (w counterWorker) claimLate(ctx context.Context, holder *storetest.Holder) (int, error) {
	n, err := readCounter(ctx, w.db)
	if err != nil {
		return 0, err
	}

	w.pause()
	claim, err := w.fences.Claim(ctx, "r", holder)
	if err != nil {
		return 0, err
	}
	err = claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error { return setCounter(ctx, tx, n+1) })
	return oneIfSuccess(err), err
}

// skipCheck is incorrect: it claims, but writes without checking the claim.
func (w counterWorker) skipCheck(ctx context.Context, holder *storetest.Holder) (int, error) {
	if _, err := w.fences.Claim(ctx, "r", holder); err != nil {
		return 0, err
	}
	n, err := readCounter(ctx, w.db)
	if err != nil {
		return 0, err
	}

	w.pause()
	_, err = w.db.ExecContext(ctx, fmt.Sprintf("UPDATE counter SET n = %d", n+1))
	return oneIfSuccess(err), err
}

// compareOnWrite is incorrect, although often advised: each write compares its token with the highest one written.
func (w counterWorker) compareOnWrite(ctx context.Context, holder *storetest.Holder) (int, error) {
	fence := holder.Fence()
	n, err := readCounter(ctx, w.db)
	if err != nil {
		return 0, err
	}

	w.pause()
	const update = "UPDATE counter SET n = %d, fence = %d WHERE fence <= %d"
	res, err := w.db.ExecContext(ctx, fmt.Sprintf(update, n+1, fence, fence))
	if err != nil {
		return 0, err
	}
	changed, err := res.RowsAffected()
	return int(changed), err
}

func oneIfSuccess(err error) int {
	if err != nil {
		return 0
	}
	return 1
}

// newCounter creates the fence table and a counter at 0.
func newCounter(t *testing.T, database storetest.Database) *sql.DB {
	t.Helper()
	db := database.Open(t)
	database.NewFenceStore(t, db)
	storetest.Exec(t, db, "CREATE TABLE counter (n BIGINT NOT NULL, fence BIGINT NOT NULL PRIMARY KEY)")
	storetest.Exec(t, db, "INSERT INTO counter VALUES (0, 0)")
	return db
}

func counterValue(t *testing.T, db *sql.DB) int {
	t.Helper()
	return storetest.QueryValue[int](t, db, "SELECT n FROM counter")
}

const claimsPerWorker = 25

func TestNoLostUpdate(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, kindsAndVariants, func(t *testing.T, database storetest.Database) {
		const workers = 6
		db := newCounter(t, database)

		var succeeded, fenced atomic.Int64
		var wg sync.WaitGroup
		for range workers {
			pool := database.Open(t)
			worker := counterWorker{db: pool, fences: database.NewFenceStore(t, pool), pause: pauseRandomly}
			wg.Go(func() {
				for range claimsPerWorker {
					n, err := worker.claimFirst(context.Background(), unreliableHolder())
					assert.NoError(t, ignoreFenced(err))
					succeeded.Add(int64(n))
					if errors.Is(err, sqlfence.ErrFenced) {
						fenced.Add(1)
					}
				}
			})
		}
		wg.Wait()

		t.Logf("%d succeeded, %d fenced", succeeded.Load(), fenced.Load())
		assert.Equal(t, counterValue(t, db), int(succeeded.Load()))
		assert.Greater(t, succeeded.Load(), 0, "the test needs both outcomes")
		assert.Greater(t, fenced.Load(), 0, "the test needs both outcomes")
	})
}

// A second worker increments during the first one's pause. The lost update shows that TestNoLostUpdate can fail.
func TestIncorrectStrategiesLoseUpdates(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)
		fences := database.NewFenceStore(t, db)
		for name, strategy := range map[string]func(counterWorker, context.Context, *storetest.Holder) (int, error){
			"read before the claim": counterWorker.claimLate,
			"no check":              counterWorker.skipCheck,
			"compare on write":      counterWorker.compareOnWrite,
		} {
			t.Run(name, func(t *testing.T) {
				storetest.Exec(t, db, "UPDATE counter SET n = 0")
				succeeded := 0
				increment := func(fence lockkeeper.Fence, pause func()) {
					worker := counterWorker{db: db, fences: fences, pause: pause}
					n, err := strategy(worker, t.Context(), storetest.NewHolder(fence))
					assert.NoError(t, err)
					succeeded += n
				}

				increment(2, func() { increment(1, func() {}) })

				assert.Equal(t, succeeded, 2)
				assert.Equal(t, counterValue(t, db), 1)
			})
		}
	})
}

// The old worker reads, the new one claims, and the old one tries to write. The new worker hasn't written yet, so
// comparing tokens on write would accept the stale write.
func TestStaleWorkerCannotWrite(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, kindsAndVariants, func(t *testing.T, database storetest.Database) {
		const oldFence = 10
		db, fences := database.CreateLedger(t)
		for name, newFence := range map[string]lockkeeper.Fence{"higher": oldFence + 1, "same": oldFence, "lower": 3} {
			t.Run(name+" token", func(t *testing.T) {
				storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
				old := storetest.RequireClaim(t, fences, storetest.NewHolder(oldFence))
				count := storetest.QueryValue[int](t, db, "SELECT count(*) FROM t")
				storetest.RequireClaim(t, fences, storetest.NewHolder(newFence))

				err := old.Write(t.Context(), insert("stale"+strconv.Itoa(count)))

				assert.ErrorIs(t, err, sqlfence.ErrFenced)
				assertRows(t, db, "")
			})
		}
	})
}

// countingWorkerMain is the main function of a subprocess that increments the counter and prints how often it succeeded.
func countingWorkerMain(database storetest.Database) error {
	ctx := context.Background()
	db, err := database.NewPool(ctx)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	fences, err := sqlfence.New(db, database.Kind)
	if err != nil {
		return err
	}

	worker := counterWorker{db: db, fences: fences, pause: pauseRandomly}
	total := 0
	for range claimsPerWorker {
		n, err := worker.claimFirst(ctx, unreliableHolder())
		total += n
		if ignoreFenced(err) != nil {
			return err
		}
	}

	_, err = fmt.Print(total)
	return err
}

func TestNoLostUpdateAcrossProcesses(t *testing.T) {
	t.Parallel()
	storetest.ForDatabases(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)

		var total atomic.Int64
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				cmd := exec.Command(os.Args[0])
				cmd.Env = workerEnv(envCountIn, database)
				var stderr bytes.Buffer
				cmd.Stderr = &stderr
				out, err := cmd.Output()
				assert.NoError(t, err, stderr.String())

				n, err := strconv.Atoi(strings.TrimSpace(string(out)))
				assert.NoError(t, err)
				total.Add(int64(n))
			})
		}
		wg.Wait()

		assert.Equal(t, counterValue(t, db), int(total.Load()))
		assert.NotEqual(t, total.Load(), 0, "some increments must succeed")
	})
}

// pauseRandomly simulates a stopped process, a slow network or a GC pause.
func pauseRandomly() {
	if rand.IntN(2) == 0 {
		time.Sleep(time.Duration(rand.IntN(4000)) * time.Microsecond)
	}
}
