package sqlfence_test

import (
	"bytes"
	"context"
	"database/sql"
	"errors"
	"fmt"
	"math/rand/v2"
	"os"
	osexec "os/exec"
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

// badHold is a hold of the worst possible lock: many have it at a time, and its fences are duplicates
// and go backwards.
func badHold() *storetest.Holder {
	h := storetest.NewHolder(lockkeeper.Fence(1 + rand.IntN(5)))
	h.Held = rand.IntN(4) > 0
	return h
}

func readCounter(ctx context.Context, db *sql.DB) (n int, err error) {
	err = db.QueryRowContext(ctx, "SELECT n FROM counter").Scan(&n)
	return n, err
}

func setCounter(ctx context.Context, tx *sql.Tx, n int) error {
	_, err := tx.ExecContext(ctx, fmt.Sprintf("UPDATE counter SET n = %d", n))
	return err
}

// A counting adds one to the counter, once or a few times, by reading and writing it. It returns how
// many of its additions succeeded. It calls pause at the worst moments.
type counting func(ctx context.Context, db *sql.DB, s *sqlfence.Store, h *storetest.Holder, pause func()) (int, error)

// claimFirst is the right way.
func claimFirst(ctx context.Context, db *sql.DB, s *sqlfence.Store, h *storetest.Holder, pause func()) (done int, err error) {
	c, err := s.Claim(ctx, "r", h)
	if err != nil {
		return 0, err
	}
	for range 1 + rand.IntN(3) {
		pause()
		n, err := readCounter(ctx, db)
		if err != nil {
			return done, err
		}
		pause()
		err = c.Write(ctx, func(ctx context.Context, tx *sql.Tx) error { return setCounter(ctx, tx, n+1) })
		if err != nil {
			return done, err
		}
		done++
	}
	return done, nil
}

// claimLate reads before it claims.
func claimLate(ctx context.Context, db *sql.DB, s *sqlfence.Store, h *storetest.Holder, pause func()) (int, error) {
	n, err := readCounter(ctx, db)
	if err != nil {
		return 0, err
	}
	pause()
	c, err := s.Claim(ctx, "r", h)
	if err != nil {
		return 0, err
	}
	err = c.Write(ctx, func(ctx context.Context, tx *sql.Tx) error { return setCounter(ctx, tx, n+1) })
	return oneIf(err), err
}

// unchecked claims and never checks.
func unchecked(ctx context.Context, db *sql.DB, s *sqlfence.Store, h *storetest.Holder, pause func()) (int, error) {
	if _, err := s.Claim(ctx, "r", h); err != nil {
		return 0, err
	}
	n, err := readCounter(ctx, db)
	if err != nil {
		return 0, err
	}
	pause()
	_, err = db.ExecContext(ctx, fmt.Sprintf("UPDATE counter SET n = %d", n+1))
	return oneIf(err), err
}

// comparing follows the common advice: at each write, compare the fence with the largest seen.
func comparing(ctx context.Context, db *sql.DB, s *sqlfence.Store, h *storetest.Holder, pause func()) (int, error) {
	fence := h.Fence()
	n, err := readCounter(ctx, db)
	if err != nil {
		return 0, err
	}
	pause()
	res, err := db.ExecContext(ctx, fmt.Sprintf("UPDATE counter SET n = %d, fence = %d WHERE fence <= %d", n+1, fence, fence))
	if err != nil {
		return 0, err
	}
	changed, err := res.RowsAffected()
	return int(changed), err
}

func oneIf(err error) int {
	if err != nil {
		return 0
	}
	return 1
}

// newCounter creates the fences and the counter.
func newCounter(t *testing.T, database storetest.Database) *sql.DB {
	t.Helper()
	db := database.Open(t)
	database.NewFenceStore(t, db)
	storetest.Exec(t, db, "CREATE TABLE counter (n BIGINT NOT NULL, fence BIGINT NOT NULL PRIMARY KEY)")
	storetest.Exec(t, db, "INSERT INTO counter VALUES (0, 0)")
	return db
}

// race lets workers count, each with its own connections. It returns how many additions succeeded and
// were refused, and the value of the counter.
func race(t *testing.T, database storetest.Database) (succeeded, refused, counter int) {
	t.Helper()
	db := newCounter(t, database)
	var good, bad atomic.Int64
	var wg sync.WaitGroup
	for range 6 {
		own := database.Open(t)
		s := database.NewFenceStore(t, own)
		wg.Go(func() {
			for range 25 {
				n, err := claimFirst(context.Background(), own, s, badHold(), pauseRandomly)
				good.Add(int64(n))
				switch {
				case errors.Is(err, sqlfence.ErrFenced):
					bad.Add(1)
				case err != nil:
					t.Error(err)
				}
			}
		})
	}
	wg.Wait()
	return int(good.Load()), int(bad.Load()), storetest.QueryValue[int](t, db, "SELECT n FROM counter")
}

func TestNoLostUpdate(t *testing.T) {
	t.Parallel()
	on(t, append(storetest.Variants, storetest.Kinds...), noLostUpdate)
}

func noLostUpdate(t *testing.T, database storetest.Database) {
	succeeded, refused, counter := race(t, database)
	t.Logf("%d succeeded, %d refused", succeeded, refused)
	if counter != succeeded {
		t.Errorf("%d additions succeeded, and the counter says %d", succeeded, counter)
	}
	if refused == 0 || succeeded == 0 {
		t.Errorf("%d succeeded, %d refused: the test needs some of both", succeeded, refused)
	}
}

// TestLostUpdateIsSeen lets another worker count during a pause. The wrong ways to count then lose an update, so
// the test above is able to fail.
func TestLostUpdateIsSeen(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)
		s := database.NewFenceStore(t, db)
		for name, add := range map[string]counting{"read before the claim": claimLate, "no check": unchecked, "compare at the write": comparing} {
			storetest.Exec(t, db, "UPDATE counter SET n = 0")
			succeeded := 0
			count := func(fence lockkeeper.Fence, pause func()) {
				n, err := add(t.Context(), db, s, storetest.NewHolder(fence), pause)
				succeeded += n
				assert.NoError(t, err, name)
			}
			count(2, func() { count(1, func() {}) })
			if counter := storetest.QueryValue[int](t, db, "SELECT n FROM counter"); succeeded != 2 || counter != 1 {
				t.Errorf("%s: %d additions succeeded, and the counter says %d; want 2 and 1", name, succeeded, counter)
			}
		}
	})
}

// TestStaleWorker runs the most important case step by step: the old worker has read, the new one
// claims, and the old one wants to write.
func TestStaleWorker(t *testing.T) {
	t.Parallel()
	on(t, append(storetest.Variants, storetest.Kinds...), func(t *testing.T, database storetest.Database) {
		db, s := database.CreateLedger(t)
		for _, fence := range []lockkeeper.Fence{11, 10, 3} { // of the new worker; the old one has 10
			storetest.Exec(t, db, "DELETE FROM lockkeeper_fence")
			old := storetest.RequireClaim(t, s, storetest.NewHolder(10))
			before := storetest.QueryValue[int](t, db, "SELECT count(*) FROM t")
			storetest.RequireClaim(t, s, storetest.NewHolder(fence)) // it writes nothing: comparing at the write would accept the old worker
			err := old.Write(t.Context(), put("stale"+strconv.Itoa(before)))
			assert.ErrorIs(t, err, sqlfence.ErrFenced, fence)
			wantRows(t, db, "")
		}
	})
}

// countInProcess is the main function of TestProcesses' processes.
func countInProcess(url string) error {
	ctx := context.Background()
	db, dialect, err := storetest.OpenWithLongTimeouts(ctx, url)
	if err != nil {
		return err
	}
	defer func() { _ = db.Close() }()
	s, err := sqlfence.New(db, dialect)
	if err != nil {
		return err
	}
	total := 0
	for range 25 {
		n, err := claimFirst(ctx, db, s, badHold(), pauseRandomly)
		total += n
		if err != nil && !errors.Is(err, sqlfence.ErrFenced) {
			return err
		}
	}
	_, err = fmt.Print(total)
	return err
}

func TestProcesses(t *testing.T) {
	t.Parallel()
	on(t, storetest.Kinds, func(t *testing.T, database storetest.Database) {
		db := newCounter(t, database)
		var total atomic.Int64
		var wg sync.WaitGroup
		for range 4 {
			wg.Go(func() {
				cmd := osexec.Command(os.Args[0])
				cmd.Env = append(os.Environ(), countIn+"="+database.URL, "GORACE=atexit_sleep_ms=0")
				var stderr bytes.Buffer
				cmd.Stderr = &stderr
				out, err := cmd.Output()
				n, notNumber := strconv.Atoi(strings.TrimSpace(string(out)))
				if err != nil || notNumber != nil {
					t.Errorf("%v: %s%s", err, out, stderr.String())
				}
				total.Add(int64(n))
			})
		}
		wg.Wait()
		if n := storetest.QueryValue[int](t, db, "SELECT n FROM counter"); n != int(total.Load()) || n == 0 {
			t.Errorf("the processes have added %d, the counter says %d", total.Load(), n)
		}
	})
}

// pauseRandomly stands for a stopped process, a slow network or a garbage collection: some time at a bad moment.
func pauseRandomly() {
	if rand.IntN(2) == 0 {
		time.Sleep(time.Duration(rand.IntN(4000)) * time.Microsecond)
	}
}
