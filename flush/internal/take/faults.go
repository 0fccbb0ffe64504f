package take

import (
	"context"
	"errors"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// errCheckIsSlow means that the database is up but the check of one table timed out, probably because it is locked.
var errCheckIsSlow = errors.New("the check of a mapping takes too long")

// findFault runs all checks for a mapping. It returns errCheckIsSlow if the table doesn't respond within timeout.
func findFault(ctx context.Context, j *job.Job, db Database, r *route.Route, timeout time.Duration) (fault, err error) {
	// The first attempt on the table may use up timeout, so allow extra time for the requests that follow it.
	ctx, cancel := context.WithTimeout(ctx, timeout+job.WriteTimeout)
	defer cancel()
	fault, err = checkTable(ctx, db, r, timeout)
	if err != nil {
		return nil, err
	}
	if fault != nil {
		return fault, nil
	}
	fault, err = FindEviction(ctx, j)
	if err != nil {
		return nil, err
	}
	if fault != nil {
		return fault, nil
	}
	return checkWaitPermission(ctx, j)
}

// checkTable checks that a mapping's table accepts writes.
func checkTable(ctx context.Context, db Database, r *route.Route, timeout time.Duration) (fault, err error) {
	firstTry, cancel := context.WithTimeout(ctx, timeout)
	defer cancel()
	fault = db.CheckWrites(firstTry, r)
	if fault == nil {
		return nil, nil
	}
	slow := firstTry.Err() != nil || db.IsBusy(fault)
	if err := db.Check(ctx); err != nil { // the whole database is failing, not this mapping
		return nil, err
	}
	if slow {
		return nil, errCheckIsSlow
	}
	return db.CheckWrites(ctx, r), nil // try again, in case the first failure was a lost connection
}

// checkWaitPermission sends a no-op request that waits for the replicas, to find out whether Redis permits that.
func checkWaitPermission(ctx context.Context, j *job.Job) (fault, err error) {
	if _, err := j.Ledger.ConfirmStagingLogs(ctx, []ledger.StagedRef{{Slot: source.OwnSlot}}); err != nil {
		return nil, err
	}
	return j.Redis.MissingWaitPermission(), nil
}
