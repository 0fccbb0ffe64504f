package sqlfence_test

import (
	"context"
	"database/sql"
	"errors"
	"fmt"
	"log"

	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/lockkeepertest"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// This example adds interest to a balance. The database accepts the write only if no other worker has
// claimed the account in the meantime. Both Redis and the database run in memory.
func Example() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx := context.Background()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database
	_, err = db.ExecContext(ctx, "CREATE TABLE accounts (id INTEGER PRIMARY KEY, cents INTEGER); INSERT INTO accounts VALUES (7, 10000)")
	check(err)

	store, err := sqlfence.New(db, sqlfence.SQLite)
	check(err)
	check(store.Migrate(ctx))
	locks, err := lockkeeper.New(lockkeepertest.NewMemory(), lockkeeper.Config{})
	check(err)
	defer locks.Close(ctx)

	var cents int
	check(locks.Mutex("account:7").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
		claim, err := store.Claim(ctx, "account:7", lease) // before the first read
		if err != nil {
			return err
		}
		if err := db.QueryRowContext(ctx, "SELECT cents FROM accounts WHERE id = 7").Scan(&cents); err != nil {
			return err
		}
		return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "UPDATE accounts SET cents = ? WHERE id = 7", cents+cents*2/100)
			return err
		})
	}))

	check(db.QueryRowContext(ctx, "SELECT cents FROM accounts WHERE id = 7").Scan(&cents))
	fmt.Println(cents)
	// Output: 10200
}

// After Redis loses a lock, two workers believe they hold it. The database rejects the first worker's
// write.
func ExampleClaim_Write() {
	check := func(err error) {
		if err != nil {
			log.Fatal(err)
		}
	}
	ctx, server := context.Background(), lockkeepertest.NewMemory()
	db, err := sql.Open("sqlite", ":memory:")
	check(err)
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would get a separate in-memory database
	_, err = db.ExecContext(ctx, "CREATE TABLE reports (author TEXT)")
	check(err)
	store, err := sqlfence.New(db, sqlfence.SQLite)
	check(err)
	check(store.Migrate(ctx))

	workers, claims := []string{"worker-1", "worker-2"}, make(map[string]*sqlfence.Claim)
	for _, worker := range workers {
		server.Flush() // Redis restarts without its data
		locks, err := lockkeeper.New(server, lockkeeper.Config{Label: worker})
		check(err)
		defer locks.Close(ctx)
		lease, err := locks.Mutex("report").Try(ctx)
		check(err)
		defer lease.Release(ctx)
		// Production code should use lease.Bind. Omitting it simulates a holder that is unaware of its lost
		// lease.
		claims[worker], err = store.Claim(ctx, "report", lease)
		check(err)
	}
	for _, worker := range workers {
		err := claims[worker].Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
			_, err := tx.ExecContext(ctx, "INSERT INTO reports VALUES (?)", worker)
			return err
		})
		if errors.Is(err, sqlfence.ErrFenced) {
			fmt.Println(worker, "is refused")
			continue
		}
		check(err)
	}

	var authors string
	check(db.QueryRowContext(ctx, "SELECT group_concat(author) FROM reports").Scan(&authors))
	fmt.Println("written by", authors)
	// Output:
	// worker-1 is refused
	// written by worker-2
}
