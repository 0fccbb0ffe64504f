// Command fencedwrite shows how fencing tokens let a database reject a write from a worker that has lost its lock:
//
//	go run ./examples/fencedwrite -redis localhost:6379
//
// Ann reads a balance, and loses her lock before she writes. Bob acquires the lock and makes a deposit. Ann's stale
// write would erase that deposit, so it is rejected. The example uses an in-memory SQLite database.
package main

import (
	"context"
	"database/sql"
	"errors"
	"flag"
	"fmt"
	"io"
	"log"
	"os"
	"time"

	"github.com/redis/go-redis/v9"
	_ "modernc.org/sqlite"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/sqlfence"
)

// account is the name of the lock in Redis, and of the resource in the database.
const account = "example:account"

func main() {
	addr := flag.String("redis", "localhost:6379", "host and port of Redis")
	flag.Parse()
	if err := run(context.Background(), *addr, os.Stdout); err != nil {
		log.Fatal(err)
	}
}

// A worker stands for a process: it has a lock client of its own.
type worker struct {
	locks  *lockkeeper.Client
	db     *sql.DB
	fences *sqlfence.Store
}

// deposit is the fenced write: lock, claim, read, write. It calls pause between the read and the write.
func (w worker) deposit(ctx context.Context, amount int, pause func(*lockkeeper.Lease) error) error {
	lease, err := w.locks.Mutex(account, lockkeeper.WithMaxWait(15*time.Second)).Acquire(ctx)
	if err != nil {
		return err
	}
	defer lease.Release(ctx)
	// A real worker goes on with the context of lease.Bind. This one does not, so that it overlooks
	// the loss of its lock, as a process does that is paused just after it has checked its context.

	claim, err := w.fences.Claim(ctx, account, lease) // before the first read
	if err != nil {
		return err
	}
	var balance int
	if err := w.db.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&balance); err != nil {
		return err
	}
	if err := pause(lease); err != nil {
		return err
	}
	return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
		_, err := tx.ExecContext(ctx, "UPDATE account SET balance = ?", balance+amount)
		return err
	})
}

func run(ctx context.Context, addr string, out io.Writer) error {
	db, err := sql.Open("sqlite", ":memory:")
	if err != nil {
		return err
	}
	defer db.Close()
	db.SetMaxOpenConns(1) // each connection would have its own memory
	fences, err := sqlfence.New(db, sqlfence.SQLite)
	if err != nil {
		return err
	}
	_, err = db.ExecContext(ctx, "CREATE TABLE account (balance INTEGER); INSERT INTO account VALUES (100)")
	if err := errors.Join(err, fences.Migrate(ctx)); err != nil {
		return err
	}

	rdb := redis.NewClient(&redis.Options{Addr: addr})
	defer rdb.Close()
	var workers [2]worker
	for i := range workers {
		locks, err := lockkeeper.New(goredisconn.New(rdb), lockkeeper.Config{})
		if err != nil {
			return err
		}
		defer locks.Close(ctx)
		workers[i] = worker{locks, db, fences}
	}
	ann, bob := workers[0], workers[1]

	err = ann.deposit(ctx, 10, func(lease *lockkeeper.Lease) error {
		fmt.Fprintln(out, "Ann has read the balance, and loses her lock before she adds 10")
		if err := bob.locks.Break(ctx, account, lease.Fence()); err != nil { // as if her TTL had ended
			return err
		}
		fmt.Fprintln(out, "Bob takes the lock, and adds 50")
		return bob.deposit(ctx, 50, func(*lockkeeper.Lease) error { return nil })
	})
	if errors.Is(err, sqlfence.ErrFenced) {
		fmt.Fprintln(out, "the database refuses Ann's late write")
	} else if err != nil {
		return err
	}

	var balance int
	if err := db.QueryRowContext(ctx, "SELECT balance FROM account").Scan(&balance); err != nil {
		return err
	}
	fmt.Fprintln(out, "the balance is", balance)
	return nil
}
