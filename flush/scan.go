package flush

import (
	"cmp"
	"context"
	"fmt"
	"math"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/flush/internal/take"
	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// Scan compares every Redis key in the mapping for table with its digest, and marks the changed keys as dirty. The
// active worker also does this periodically; see Mapping.Scan. If the job is halted or a load is running, the error
// matches [ErrPaused].
func (e *Engine) Scan(ctx context.Context, table string) (ScanResult, error) {
	if table == "" {
		return ScanResult{}, route.NoTableError(table)
	}
	routes, err := e.job.Routes.Named(table)
	if err != nil {
		return ScanResult{Table: table}, route.NoTableError(table)
	}
	const marksDeletes = true
	result, err := e.finder.ScanOnce(ctx, routes.Readers(), marksDeletes) // mappings that share Redis keys have one reader
	return ScanResult(result), err
}

// ErrScanFailed indicates that a scan requested by [Engine.AwaitScans] couldn't mark all changes.
var ErrScanFailed = scan.ErrFailed

// scanPoll is how often AwaitScans polls the job's status.
const scanPoll = 100 * time.Millisecond

// AwaitScans waits until every mapping that uses Scan, Changed, Take or a fixed key name has completed a scan that
// started after the call. All earlier changes are then marked or flushed. For Take mappings, it waits until the
// entries are written or parked.
//
// It asks the active worker to run the scans and to compare Redis with the database. If no worker accepts such
// requests, AwaitScans runs the scans itself, but marks no deletes. If the job is halted, it returns [ErrEmptied]
// or [ErrRestored].
func (e *Engine) AwaitScans(ctx context.Context) error {
	scanned, err := e.awaitWorkerScans(ctx)
	if err != nil {
		return err
	}
	unscanned := slices.DeleteFunc(e.job.Routes.Scanned(), func(r *route.Route) bool {
		return slices.ContainsFunc(scanned, func(s ScanResult) bool { return s.Table == r.Name })
	})
	if len(unscanned) == 0 {
		return nil
	}
	if unscanned.Takes() {
		if err := e.checkNothingToTake(ctx, unscanned.Filter(func(r *route.Route) bool { return r.Take })); err != nil {
			return err
		}
	}
	const marksDeletes = false
	_, err = e.finder.ScanOnce(ctx, unscanned.Filter(func(r *route.Route) bool { return !r.Take }), marksDeletes)
	return err
}

// A stalledError explains why a scan can't make progress. It matches ErrScanFailed.
type stalledError string

func (e stalledError) Error() string { return "flush: " + string(e) }

func (stalledError) Unwrap() error { return ErrScanFailed }

// checkNothingToTake returns an error if take mappings have entries that haven't been consumed or written yet.
func (e *Engine) checkNothingToTake(ctx context.Context, taken route.Routes) error {
	notTaken := func(key string) error {
		return stalledError(fmt.Sprintf("no worker is active to consume keys such as %q", key))
	}
	// Most Redis keys disappear once consumed, so any that exists has entries. Streams and KeepKeys counters remain,
	// so their contents must be read.
	removedWhenTaken := taken.Filter(func(r *route.Route) bool { return !r.StaysWhenTaken() })
	err := e.job.WalkKeys(ctx, removedWhenTaken, func(_ int, keys []string, _ float64) error {
		return notTaken(keys[0])
	})
	if err != nil {
		return err
	}
	key, err := e.reconciler(nil).FindUntaken(ctx, taken.Filter((*route.Route).StaysWhenTaken))
	if err != nil {
		return err
	}
	if key != "" {
		return notTaken(key)
	}
	hasStaged, err := take.HasStaged(ctx, e.job)
	if err != nil {
		return err
	}
	// Entries that are staged or waiting for their rows (Busy) take precedence over an error from Status.
	s, err := e.Status(ctx)
	if hasStaged || s.Busy > 0 {
		return stalledError("no worker is active to write the consumed entries")
	}
	return err
}

// explainStall returns an error if the scans can't finish until an operator acts. A halt blocks all scans, but a pause
// blocks only those of Take mappings.
func (e *Engine) explainStall(s *Status, progress flushstate.Progress) error {
	if halt := progress.LastingHalt(e.cfg.AcceptEmpty); halt != nil {
		return haltError(halt.Reason)
	}
	pause := progress.LastingPause(func(table string) bool {
		paused, _ := e.job.Routes.Named(table)
		return paused.Takes()
	})
	if pause == nil {
		return nil
	}
	p := s.Pauses[pause.Index]
	return stalledError(fmt.Sprintf("%s is paused by %s (%s)", cmp.Or(p.Table, e.cfg.Job), p.By, p.Reason))
}

// awaitWorkerScans requests scans from the active worker and returns their results, or nil if no worker accepts the
// request. Requests have increasing sequence numbers. A worker reports the latest request that it has scanned for,
// and the latest that it has run a check for, which compares Redis with the database.
func (e *Engine) awaitWorkerScans(ctx context.Context) ([]ScanResult, error) {
	var request int64 // 0 until it is sent
	// Consumed entries may still be waiting for their rows when the scans end. This records the last such entry, so that
	// later ones don't prolong the wait.
	lastBusyID := int64(math.MaxInt64)
	lastActiveAt := time.Now()
	for {
		s, err := e.Status(ctx)
		if err != nil {
			return nil, err
		}
		progress := s.judgeProgress()
		if err := e.explainStall(&s, progress); err != nil {
			return nil, err
		}
		worker, isActive := findWorker(&s, progress)
		if isActive {
			lastActiveAt = time.Now()
		}
		hasScans := len(worker.ScanDelays) > 0                 // it lists every scanned mapping, overdue or not
		supportsChecks := isActive && worker.CheckRequest != 0 // older versions make no checks, and report 0
		nobodyWillAnswer := (!hasScans && !supportsChecks) || time.Since(lastActiveAt) > MemberTimeout
		owesCheck := supportsChecks && worker.CheckRequest < request
		isPastCheck := isActive && request != 0 && !owesCheck
		switch {
		case nobodyWillAnswer:
			return nil, checkNoRewrite(&s)
		case isPastCheck && !hasScans:
			return nil, nil
		case isPastCheck && worker.ScanRequest >= request: // the scans are done, but their entries may wait for locked rows
			lastBusyID = min(lastBusyID, s.busyEntries.LastID)
			onlyLaterEntriesWait := s.busyEntries.FirstID > lastBusyID
			if s.Busy == 0 || onlyLaterEntriesWait {
				return worker.Scans, explainFailedScan(worker.Scans, progress)
			}
		case request == 0 || s.scanRequest < request: // the request hasn't been sent, or a failover lost it
			request, err = e.job.Ledger.RequestScan(ctx)
			if err != nil {
				return nil, err
			}
		}
		if err := sleep(ctx, scanPoll); err != nil {
			return nil, err
		}
	}
}

func checkNoRewrite(s *Status) error {
	if s.Rewriting {
		return stalledError("the database was restored from an older snapshot, and no worker is active to rewrite all keys")
	}
	return nil
}

// explainFailedScan returns the error of the first of the worker's scans that has failed or was refused, or nil.
func explainFailedScan(scans []ScanResult, progress flushstate.Progress) error {
	failed := progress.Find(flushstate.ScanFailed)
	refused := progress.Find(flushstate.ScanRefused)
	switch {
	case failed != nil:
		return fmt.Errorf("%w: table %s: %s", ErrScanFailed, failed.Table, scans[failed.Index].Trouble)
	case refused != nil:
		return &ScanRefusedError{Table: refused.Table, Keys: scans[refused.Index].Keys, Gone: scans[refused.Index].Gone}
	}
	return nil
}

// A ScanRefusedError is returned by [Engine.AwaitScans] when a scan refuses to delete rows because too many keys
// have disappeared (ScanResult.Refused). Its Table, Keys and Gone fields come from that [ScanResult]. It matches
// [ErrScanFailed].
type ScanRefusedError = scan.RefusedError
