package main

import (
	"context"
	"fmt"
	"sync"
	"time"

	"github.com/lockkeeper/lockkeeper/lab/rig/database"
)

// runApplication changes the rows of the counters and alters their table, until ctx ends. It notes each of its
// transactions that fails at a lock. SQLite has no application, because a stopped worker keeps its whole file locked.
func (r *takeRun) runApplication(ctx context.Context) error {
	if r.db.Server == nil {
		return nil
	}

	var migrations sync.WaitGroup
	var altered int
	var alterErr error
	migrations.Go(func() { altered, alterErr = r.alterTable(ctx) })
	app := database.Application{Rows: posts, Sessions: 4, Pause: 5 * time.Millisecond, Updates: []string{
		"UPDATE views SET edits = edits + 1 WHERE id = %d", "UPDATE hits SET edits = edits + 1 WHERE id = %d",
	}}
	seen, err := app.Run(ctx, r.db, func() { r.transactions.Add(1) })
	migrations.Wait()
	r.conflicts = seen.Conflicts
	fmt.Fprintf(r.out, "the application has committed %d transactions and altered a table %d times; %d transactions failed at a lock\n",
		len(seen.Latencies), altered, len(seen.Conflicts))
	if err != nil {
		return err
	}

	return alterErr
}

// alterTable adds a column and drops it again, and returns how many statements have succeeded.
func (r *takeRun) alterTable(ctx context.Context) (count int, err error) {
	db, err := database.OpenForApplication(r.db.URL)
	if err != nil {
		return 0, err
	}

	defer func() { _ = db.Close() }() // all statements have ended

	for i := 0; pause(ctx, 2*time.Second) == nil; i++ {
		change := []string{"ADD COLUMN extra int", "DROP COLUMN extra"}[i%2]
		if _, err := db.ExecContext(context.WithoutCancel(ctx), "ALTER TABLE views "+change); err == nil { // a fault may have killed the server
			count++
		}
	}

	return count, nil
}
