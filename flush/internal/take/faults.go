package take

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// The functions in this file return two kinds of error. A fault means that the mapping must be paused: its
// table rejects writes, Redis may evict staged batches, or the worker lacks permission to wait for replicas.
// err means that a server couldn't be asked, so nothing is known about the mapping.

// errCheckIsSlow means that the database is up but the check of one table timed out, probably because it is
// locked.
var errCheckIsSlow = errors.New("the check of a mapping takes too long")

// findFault runs all checks for a mapping. It returns errCheckIsSlow if the table doesn't respond within
// timeout.
func (c *Consumer) findFault(ctx context.Context, r *route.Route, timeout time.Duration) (fault, err error) {
	// The first attempt on the table may use up timeout, so allow extra time for the requests that follow it.
	ctx, cancel := context.WithTimeout(ctx, timeout+job.WriteTimeout)
	defer cancel()

	fault, err = checkTable(ctx, c.db, r, timeout)
	if fault != nil || err != nil {
		return fault, err
	}

	fault, err = FindEviction(ctx, c.job)
	if fault != nil || err != nil {
		return fault, err
	}

	return checkWaitPermission(ctx, c.job)
}

// checkTable checks that a mapping's table accepts writes.
func checkTable(ctx context.Context, db Database, r *route.Route, timeout time.Duration) (fault, err error) {
	firstTry, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fault = db.CheckWrites(firstTry, r)
	if fault == nil {
		return nil, nil
	}
	isSlow := firstTry.Err() != nil || db.IsBusy(fault)

	// If the whole database is failing, the mapping isn't at fault.
	if err := db.Check(ctx); err != nil {
		return nil, err
	}
	if isSlow {
		return nil, errCheckIsSlow
	}

	// Try again, in case the first failure was a lost connection.
	fault = db.CheckWrites(ctx, r)
	return fault, nil
}

// checkWaitPermission sends a no-op request that waits for the replicas, to find out whether Redis permits
// that.
func checkWaitPermission(ctx context.Context, j *job.Job) (fault, err error) {
	if _, err := j.Ledger.ConfirmStagingLogs(ctx, []int{source.OwnSlot}); err != nil {
		return nil, err
	}
	return j.Redis.MissingWaitPermission(), nil
}
