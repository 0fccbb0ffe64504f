// Package sqlfence makes a SQL database refuse the writes of a holder that has
// lost its lock.
//
// No lock can do that by itself. A worker that was paused between its last check and its write may
// write after the next worker has begun. Comparing fences at each write is not enough either if the
// work reads before it writes: the old holder can write after the new one has read and before it first
// writes, and its fence is still the largest that the database has seen.
//
// The solution is to claim first. [Store.Claim] puts fence and owner into the resource's row before the
// work's first read. The last statement of every write transaction requires exactly this pair
// ([Claim.Check]), under the row's lock. So accepted writes happen in the order of the claims, and each
// was computed from the latest accepted state. That holds for any fences, also for duplicates and for a
// counter that went backwards. If a claim is refused while the lock is still held, Claim repairs the
// counter from the row and claims again. docs/reference/guarantees.md says what a claim promises,
// and docs/internals/testing.md#why-the-claim-works sums up the proof and an exhaustive check.
//
//	store, err := sqlfence.New(db, sqlfence.SQLite)
//	err = locks.Mutex("report").Do(ctx, func(ctx context.Context, lease *lockkeeper.Lease) error {
//		claim, err := store.Claim(ctx, "report", lease) // before the first read
//		if err != nil {
//			return err
//		}
//		return claim.Write(ctx, func(ctx context.Context, tx *sql.Tx) error {
//			_, err := tx.ExecContext(ctx, "UPDATE totals SET n = n + 1")
//			return err
//		})
//	})
//
// The databases are SQLite, PostgreSQL, MySQL and MariaDB; [Dialect] says how to open their
// connections. With the latter three, there is one more reason to check last: a worker that is stopped
// in a transaction holds up the next claim only if it was stopped between its check and its commit. It
// does hold up other writes to the same rows, until the database ends its session.
//
// The package uses database/sql and no driver. All reads must come after the claim, and from the
// database that has the fence's row: earlier reads, or those from elsewhere, are not covered.
package sqlfence
