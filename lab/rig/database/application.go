package database

import (
	"context"
	"database/sql"
	"fmt"
	"math/rand/v2"
	"slices"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlerr"
	"github.com/lockkeeper/lockkeeper/internal/sql/sqlopen"
)

// An Application changes random rows in transactions, in any order. Each of its sessions has rows of its own, so only
// another program can make it wait or fail.
type Application struct {
	Updates  []string // statements with %d for an id; each step of a transaction takes a random one
	Rows     int      // the ids are below it
	Sessions int
	Pause    time.Duration // before each step
}

// An Experience is what an Application has seen.
type Experience struct {
	Latencies []time.Duration // of the committed transactions
	Conflicts []error         // of those that have failed at a lock; a server that is away does not count
}

// stepsOfTransaction is how many rows a transaction changes.
const stepsOfTransaction = 3

// conflictCodes are those of deadlocks and of timeouts of locks, in SQLite, PostgreSQL, and MariaDB and MySQL.
var conflictCodes = []string{"5", "40P01", "55P03", "1205", "1213"}

// Run runs the application until ctx ends. It counts each committed transaction with count, which may be nil.
func (a Application) Run(ctx context.Context, d *Database, count func()) (Experience, error) {
	db, err := OpenForApplication(d.URL)
	if err != nil {
		return Experience{}, err
	}

	defer func() { _ = db.Close() }() // all transactions have ended

	db.SetMaxOpenConns(a.Sessions)
	db.SetMaxIdleConns(a.Sessions)
	var all Experience
	var mu sync.Mutex
	var sessions sync.WaitGroup
	for session := range a.Sessions {
		sessions.Go(func() {
			for backoff.Sleep(ctx, a.Pause, nil) == nil {
				began := time.Now()
				err := a.runTransaction(context.WithoutCancel(ctx), db, session)
				mu.Lock()
				if err == nil {
					all.Latencies = append(all.Latencies, time.Since(began))
				} else if slices.Contains(conflictCodes, sqlerr.Code(err)) {
					all.Conflicts = append(all.Conflicts, err)
				}
				mu.Unlock()
				if err == nil && count != nil {
					count()
				}
			}
		})
	}

	sessions.Wait()
	return all, nil
}

func (a Application) runTransaction(ctx context.Context, db *sql.DB, session int) error {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Minute)
	defer cancel()

	tx, err := db.BeginTx(ctx, nil)
	if err != nil {
		return err
	}

	defer func() { _ = tx.Rollback() }() // it has no effect after the commit

	for step := range stepsOfTransaction {
		if step > 0 {
			time.Sleep(a.Pause / 10) // the application computes
		}

		id := rand.IntN(a.Rows/a.Sessions)*a.Sessions + session
		if _, err := tx.ExecContext(ctx, fmt.Sprintf(a.Updates[rand.IntN(len(a.Updates))], id)); err != nil {
			return err
		}
	}

	return tx.Commit()
}

// OpenForApplication is Open for an application, which waits for a lock as long as the databases do by default.
func OpenForApplication(url string) (*sql.DB, error) {
	d, err := sqlopen.Parse(url)
	if err != nil {
		return nil, err
	}

	return d.WithLimits(time.Minute, 50*time.Second).Prepare()
}
