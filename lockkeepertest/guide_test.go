package lockkeepertest_test

// This file has the code of docs/guides/library.md, docs/guides/moving.md and docs/reference/library.md, and runs it.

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
	"github.com/lockkeeper/lockkeeper/flush"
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
	nightly, err := schedule.New(locks, schedule.Config{Name: "nightly", Logger: slog.Default()}, schedule.Job{
		Name: "report",
		When: schedule.Cron("30 2 * * *", time.UTC),
		Run:  func(ctx context.Context, tick schedule.Tick) error { return sendReport(ctx, tick.Scheduled) },
	})
	if err != nil {
		return err
	}
	return nightly.Run(ctx)
}

func flushViews(ctx context.Context, locks *lockkeeper.Client, db *sql.DB, dialect sqlfence.Dialect) error {
	mappings := []flush.Mapping{{
		Keys: "views:{id}", Source: flush.Strings, Take: true, Follow: true, // the application calls INCR views:7
		Table: "articles", Write: flush.Update,
		NoRow:   flush.NoRowDrop, // discard views of deleted articles
		Key:     []flush.Column{{Name: "id", Type: flush.Int64}},
		Columns: []flush.Column{{Name: "views", Type: flush.Int64, Merge: flush.Add}}, // without Add, the count would replace the column
	}}
	engine, err := flush.Open(ctx, locks, db, dialect, flush.Config{
		Job: "views", Mappings: mappings, Interval: time.Second, Logger: slog.Default(),
	})
	if err != nil {
		return err
	}
	return engine.Run(ctx, locks)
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

// inMemory runs a test on fake time, with a client of a server in memory.
func inMemory(t *testing.T, test func(t *testing.T, locks *lockkeeper.Client)) {
	synctest.Test(t, func(t *testing.T) {
		locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
		if err != nil {
			t.Fatal(err)
		}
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
			t.Errorf("returned %v", example(t.Context(), locks, func(context.Context) error { panic("a bug") }))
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
		if !errors.Is(err, lockkeeper.ErrLost) {
			t.Errorf("got %v, want ErrLost", err)
		}
	})
}

func TestGuideToTheKindsOfLocks(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		ctx, done := t.Context(), ""
		note := func(what string) work { return func(context.Context) error { done += what + " "; return nil } }
		noteLease := func(ctx context.Context, lease *lockkeeper.Lease) error {
			return note(fmt.Sprint(lease.Name(), "/", lease.IsReader()))(ctx)
		}
		var ticket string
		err := errors.Join(
			cleanUp(ctx, locks, func(ctx context.Context) error { return cleanUp(ctx, locks, note("twice")) }),
			exportOneOfFive(ctx, locks, func(ctx context.Context, _ int) error {
				return exportOneOfFive(ctx, locks, func(ctx context.Context, slot int) error { return note(strconv.Itoa(slot))(ctx) })
			}),
			searchAndRebuild(ctx, locks, noteLease, noteLease), transfer(ctx, locks, "7", "7", note("moved")), checkOut(ctx, locks, noteLease),
			startExport(ctx, locks, func(ctx context.Context, text string) error { ticket = text; return ctx.Err() }), finishExport(ctx, locks, ticket, note("exported")),
			addItem(ctx, locks), relay(ctx, locks, note("relayed")),
		)
		if want := "1 index/true index/false moved cart:7/false exported relayed "; done != want || err != nil {
			t.Errorf("done: %q, %v; want %q", done, err, want)
		}
		if err := finishExport(ctx, locks, ticket, note("twice")); !errors.Is(err, lockkeeper.ErrLost) {
			t.Errorf("a second delivery: %v", err)
		}
	})
}

func TestGuideToASchedule(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		time.Sleep(2*time.Hour + 29*time.Minute) // the fake clock begins at midnight
		ctx, cancel := context.WithTimeout(t.Context(), 2*time.Minute)
		defer cancel()
		sent := ""
		_ = runNightly(ctx, locks, func(_ context.Context, at time.Time) error { sent += at.UTC().Format(time.TimeOnly); return nil })
		if sent != "02:30:00" {
			t.Errorf("sent: %q", sent)
		}
	})
}

func TestGuideToTheDatabase(t *testing.T) {
	inMemory(t, func(t *testing.T, locks *lockkeeper.Client) {
		check := func(_ any, err error) {
			t.Helper()
			if err != nil {
				t.Fatal(err)
			}
		}
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		db, err := sql.Open("sqlite", t.TempDir()+"/shop.db")
		check(nil, err)
		defer db.Close()
		check(db.ExecContext(ctx, `CREATE TABLE accounts (balance INTEGER); INSERT INTO accounts VALUES (200);
			CREATE TABLE articles (id INTEGER PRIMARY KEY, views INTEGER); INSERT INTO articles VALUES (7, 1000)`))
		check(locks.Conn().Eval(ctx, "return redis.call('INCR', KEYS[1])", []string{"views:7"}, nil))
		fences, err := sqlfence.New(db, sqlfence.SQLite)
		check(nil, err)
		check(nil, errors.Join(fences.Migrate(ctx), addInterest(ctx, locks, fences)))
		if err := flushViews(ctx, locks, db, sqlfence.SQLite); !errors.Is(err, context.DeadlineExceeded) {
			t.Fatal(err)
		}
		var balance, views int
		check(nil, db.QueryRow("SELECT balance, views FROM accounts, articles").Scan(&balance, &views))
		if balance != 202 || views != 1001 {
			t.Errorf("the balance is %d, and there are %d views", balance, views)
		}
	})
}
