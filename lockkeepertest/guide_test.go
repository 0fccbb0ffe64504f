package lockkeepertest_test

// This file runs the code quoted in docs/guides/library.md, docs/guides/moving.md and docs/reference/library.md.

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log/slog"
	"strconv"
	"testing"
	"testing/synctest"
	"time"

	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/schedule"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

type work = func(context.Context) error

func cleanUp(ctx context.Context, locks *lockkeeper.Client, removeOldFiles func(context.Context) error) error {
	err := locks.Mutex("clean-up").TryDo(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		return removeOldFiles(ctx)
	})
	if errors.Is(err, lockkeeper.ErrSkipped) {
		return nil // another process is doing it
	}
	return err
}

func sendHourly(ctx context.Context, locks *lockkeeper.Client, send func(context.Context) error) error {
	err := locks.Mutex("digest").TryDo(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		if err := send(ctx); err != nil {
			return err // releases the lock, so the next call retries
		}
		_, err := lease.Pass(context.WithoutCancel(ctx), time.Hour) // keeps the lock for an hour
		return err
	})
	if errors.Is(err, lockkeeper.ErrSkipped) {
		return nil // in progress, or sent in the last hour
	}
	return err
}

func consume(ctx context.Context, locks *lockkeeper.Client, handleNext func(context.Context) error) error {
	lease, err := locks.Mutex("worker").Acquire(ctx)
	if err != nil {
		return err
	}
	defer lease.Release(ctx)
	ctx, cancel := lease.Bind(ctx) // canceled if the lease is lost
	defer cancel()
	for ctx.Err() == nil {
		if err := handleNext(ctx); err != nil {
			return errors.Join(err, lease.Err())
		}
	}
	return context.Cause(ctx)
}

func exportOneOfFive(ctx context.Context, locks *lockkeeper.Client, export func(context.Context, int) error) error {
	return locks.Semaphore("exports", 5).Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		return export(ctx, lease.Slot()) // 0 to 4, unique among current holders
	})
}

func searchAndRebuild(ctx context.Context, locks *lockkeeper.Client, search, rebuild func(context.Context, *lockkeeper.Lease) error) error {
	var err error
	err = locks.Shared("index").Do(ctx, search) // concurrent readers
	if err != nil {
		return err
	}
	err = locks.Mutex("index").Do(ctx, rebuild) // exclusive writer
	return err
}

func transfer(ctx context.Context, locks *lockkeeper.Client, from, to string, moveMoney work) error {
	both := locks.All(locks.Mutex("account:"+from), locks.Mutex("account:"+to))
	return both.Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		return moveMoney(ctx) // lease.Of("account:" + from) has that account's fencing token
	})
}

func checkOut(ctx context.Context, locks *lockkeeper.Client, addUp func(context.Context, *lockkeeper.Lease) error) error {
	cart := locks.Mutex("cart:7", lockkeeper.Reentrant())
	return cart.Do(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		return cart.Do(ctx, addUp) // this ctx holds the lock, so the call does not wait
	})
}

func startExport(ctx context.Context, locks *lockkeeper.Client, enqueue func(ctx context.Context, ticket string) error) error {
	lease, err := locks.Mutex("export:7").Acquire(ctx)
	if err != nil {
		return err
	}
	defer lease.Release(ctx)                       // does nothing after Pass
	ticket, err := lease.Pass(ctx, 10*time.Minute) // how long the job may wait in the queue
	if err != nil {
		return err
	}
	return enqueue(ctx, ticket)
}

func finishExport(ctx context.Context, locks *lockkeeper.Client, ticket string, export func(context.Context) error) error {
	lease, err := locks.Adopt(ctx, ticket)
	if err != nil {
		return err // ErrLost: the ticket has expired, or the queue has delivered it twice
	}
	defer lease.Release(ctx)
	ctx, cancel := lease.Bind(ctx)
	defer cancel()
	return errors.Join(export(ctx), lease.Release(ctx))
}

func addItem(ctx context.Context, locks *lockkeeper.Client) error {
	return locks.Mutex("{cart:7}").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		_, err := lease.Exec(ctx, "HSET", "{cart:7}:items", "socks", "2")
		return err // ErrLost: nothing was written
	})
}

func addInterest(ctx context.Context, locks *lockkeeper.Client, fences *sqlfence.Store) error {
	return locks.Mutex("interest").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		claim, err := fences.Claim(ctx, "interest", lease) // before the first read
		if err != nil {
			return err
		}
		return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE accounts SET balance = balance + balance / 100")
			return err
		})
	})
}

func relay(ctx context.Context, locks *lockkeeper.Client, relayOutbox work) error {
	return locks.Election("outbox").Run(ctx, func(ctx context.Context, _ *lockkeeper.Lease) error {
		return relayOutbox(ctx) // runs until ctx is canceled
	})
}

func runNightly(ctx context.Context, locks *lockkeeper.Client, sendReport func(context.Context, time.Time) error) error {
	billing, err := schedule.New(locks, schedule.Config{Name: "billing", Logger: slog.Default()}, schedule.Job{
		Name: "report",
		When: schedule.Cron("30 2 * * *", time.UTC),
		Run:  func(ctx context.Context, tick schedule.Tick) error { return sendReport(ctx, tick.Scheduled) },
	})
	if err != nil {
		return err
	}
	return billing.Run(ctx)
}

func TestCleanUpStopsWhenTheLockIsLost(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		server := lockkeepertest.NewMemory()
		locks, err := lockkeeper.New(server, lockkeeper.Config{})
		if err != nil {
			t.Fatal(err)
		}
		defer locks.Close(t.Context())

		err = cleanUp(t.Context(), locks, func(ctx context.Context) error {
			server.Flush() // Redis restarts without its data
			<-ctx.Done()
			return nil
		})
		if !errors.Is(err, lockkeeper.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

// inMemory runs a test with a fake clock and a client of an in-memory server.
func inMemory(t *testing.T, test func(t *testing.T, locks *lockkeeper.Client)) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
		require.NoError(t, err)
		defer locks.Close(t.Context())
		test(t, locks)
	})
}

func TestGuidesReleaseAfterAPanic(t *testing.T) {
	for _, example := range []func(context.Context, *lockkeeper.Client, work) error{cleanUp, consume} {
		inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
			defer func() {
				_ = recover()
				for state := range locks.List(t.Context(), "*") {
					t.Errorf("%q is still held", state.Name)
				}
			}()

			err := example(t.Context(), locks, func(context.Context) error { panic("a bug") })
			t.Errorf("returned %v, want a panic", err)
		})
	}
}

func TestGuideSendsHourlyAndRetriesFailures(t *testing.T) {
	errSend := errors.New("the mail server is down")
	tests := []struct {
		name      string
		firstErr  error
		isCutOff  bool // the caller's context is canceled as the first send ends
		wait      time.Duration
		wantAgain bool
	}{
		{name: "a success blocks a repeat", wait: time.Hour - time.Second},
		{name: "so does a success whose caller has given up", isCutOff: true, wait: time.Hour - time.Second},
		{name: "the block ends after an hour", wait: time.Hour + time.Second, wantAgain: true},
		{name: "a failure blocks nothing", firstErr: errSend, wantAgain: true},
	}
	for _, tt := range tests {
		t.Run(tt.name, func(t *testing.T) {
			inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
				first, err := lockkeeper.New(locks.Conn(), lockkeeper.Config{})
				require.NoError(t, err)
				ctx, cancel := context.WithCancel(t.Context())
				defer cancel()

				err = sendHourly(ctx, first, func(context.Context) error {
					if tt.isCutOff {
						cancel()
					}
					return tt.firstErr
				})
				assert.ErrorIs(t, err, tt.firstErr)
				assert.NoError(t, first.Close(t.Context())) // that process exits
				time.Sleep(tt.wait)

				sentAgain := false
				err = sendHourly(t.Context(), locks, func(context.Context) error {
					sentAgain = true
					return nil
				})

				assert.NoError(t, err)
				assert.Equal(t, sentAgain, tt.wantAgain)
			})
		})
	}
}

func TestMigratedWorkerStopsWhenItsLeaseIsLost(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), lockkeeper.DefaultTTL)
		defer cancel()

		err := consume(ctx, locks, func(context.Context) error {
			locks.Conn().(*lockkeepertest.Memory).Flush()
			time.Sleep(time.Second)
			return nil
		})

		assert.ErrorIs(t, err, lockkeeper.ErrLost)
	})
}

func TestGuideExamplesOfEachLockKindRun(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		ctx := t.Context()
		var done []string
		note := func(what string) work {
			return func(context.Context) error { done = append(done, what); return nil }
		}
		noteLease := func(ctx context.Context, lease *lockkeeper.Lease) error {
			return note(fmt.Sprint(lease.Name(), "/", lease.IsReader()))(ctx)
		}
		noteSlot := func(ctx context.Context, slot int) error { return note(strconv.Itoa(slot))(ctx) }
		nestedCleanUp := func(ctx context.Context) error { return cleanUp(ctx, locks, note("twice")) }
		nestedExport := func(ctx context.Context, _ int) error { return exportOneOfFive(ctx, locks, noteSlot) }
		var ticket string
		enqueue := func(ctx context.Context, text string) error { ticket = text; return ctx.Err() }

		assert.NoError(t, cleanUp(ctx, locks, nestedCleanUp))
		assert.NoError(t, exportOneOfFive(ctx, locks, nestedExport))
		assert.NoError(t, searchAndRebuild(ctx, locks, noteLease, noteLease))
		assert.NoError(t, transfer(ctx, locks, "7", "7", note("moved")))
		assert.NoError(t, checkOut(ctx, locks, noteLease))
		assert.NoError(t, startExport(ctx, locks, enqueue))
		assert.NoError(t, finishExport(ctx, locks, ticket, note("exported")))
		assert.NoError(t, addItem(ctx, locks))
		assert.NoError(t, relay(ctx, locks, note("relayed")))

		assert.SliceEqual(t, done, []string{"1", "index/true", "index/false", "moved", "cart:7/false", "exported", "relayed"})
		assert.ErrorIs(t, finishExport(ctx, locks, ticket, note("twice")), lockkeeper.ErrLost, "a second delivery")
	})
}

func TestGuideScheduleRunsOnTime(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		time.Sleep(2*time.Hour + 29*time.Minute) // the fake clock begins at midnight
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()

		sent := ""
		_ = runNightly(ctx, locks, func(_ context.Context, at time.Time) error {
			sent += at.UTC().Format(time.TimeOnly)
			return nil
		})

		assert.Equal(t, sent, "02:30:00")
	})
}

func TestGuideExamplesWriteToDatabase(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		db, err := sql.Open("sqlite", t.TempDir()+"/shop.db")
		require.NoError(t, err)
		defer db.Close()
		_, err = db.ExecContext(ctx, `CREATE TABLE accounts (balance INTEGER); INSERT INTO accounts VALUES (200)`)
		require.NoError(t, err)
		fences, err := sqlfence.New(db, sqlfence.SQLite)
		require.NoError(t, err)
		require.NoError(t, fences.Migrate(ctx))

		require.NoError(t, addInterest(ctx, locks, fences))

		var balance int
		require.NoError(t, db.QueryRow("SELECT balance FROM accounts").Scan(&balance))
		assert.Equal(t, balance, 200+200/100)
	})
}
