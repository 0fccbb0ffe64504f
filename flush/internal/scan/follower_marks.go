package scan

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// Marking a key for every notification would double the application's writes. Instead, collectKey buffers the distinct
// key names, and markReported periodically marks them together.

// collectKey buffers a changed key for markReported. If the buffer is full, it drops the key and records a gap.
func (f *follower) collectKey(key string) {
	r, _ := f.runner.Job.Routes.Match(key)
	if r == nil || !r.Follow {
		return
	}
	f.mu.Lock()
	defer f.mu.Unlock()
	if f.reported[key] != nil {
		return
	}
	if f.reportedBytes < maxReportedBytes {
		f.reported[key] = r
		f.reportedBytes += rows.TextSize(key)
		return
	}
	published := f.state.Gap == gapFullBuffer // publish the gap once, not for every dropped key
	f.recordGapLocked(gapFullBuffer)
	if !published {
		f.publishLocked()
	}
}

// markReported marks the collected keys as dirty every markInterval, until ctx is canceled.
func (f *follower) markReported(ctx context.Context) {
	for {
		if err := backoff.Sleep(ctx, markInterval, nil); err != nil {
			return
		}
		for r, keys := range f.drainReported() {
			if err := f.markKeys(ctx, r, keys); err != nil {
				f.recordMarkFailure(ctx, err)
			}
		}
	}
}

// drainReported empties the buffer, and returns its keys by mapping.
func (f *follower) drainReported() map[*route.Route][]string {
	f.mu.Lock()
	reported := f.reported
	f.reported = make(map[string]*route.Route)
	f.reportedBytes = 0
	f.mu.Unlock()

	byRoute := make(map[*route.Route][]string)
	for key, r := range reported {
		byRoute[r] = append(byRoute[r], key)
	}
	return byRoute
}

// recordMarkFailure opens a gap, unless the worker is stopping.
func (f *follower) recordMarkFailure(ctx context.Context, err error) {
	if ctx.Err() != nil {
		return
	}
	f.update(func() { f.recordGapLocked("the worker could not mark changed keys as dirty: " + err.Error()) })
}

// markKeys marks the reported keys of one mapping as dirty, and applies its gonePolicy to those that no longer exist.
func (f *follower) markKeys(ctx context.Context, r *route.Route, keys []string) error {
	result, err := f.runner.Job.Ledger.MarkReported(ctx, r.Name, keys, gonePolicy(r))
	if result.Marked > 0 {
		f.runner.Wake()
	}
	if err != nil {
		return err
	}
	if len(result.Gone) == 0 || !f.admitDeletes(r, len(result.Gone), result.Known) {
		return nil
	}
	defer f.runner.Wake()
	return f.markGone(ctx, r, result.Gone)
}

// gonePolicy returns what becomes of a reported key that no longer exists.
func gonePolicy(r *route.Route) ledger.GonePolicy {
	switch {
	case r.Take:
		return ledger.IgnoreGone
	case r.DeletesMissing: // the worker deletes the rows when it finds the dirty key missing
		return ledger.MarkGone
	case r.ScanDeletes > 0: // deletes are limited, so the key has to pass admitDeletes
		return ledger.ReturnGone
	case r.ParksMissing: // the worker parks the dirty key when it finds it missing
		return ledger.MarkGone
	}
	return ledger.IgnoreGone
}

// admitDeletes reports whether the rows of n more keys may be deleted, out of known keys in total. Between two scans,
// the follower deletes no larger a share than one scan may, and leaves the remainder to the next scan.
func (f *follower) admitDeletes(r *route.Route, n, known int) bool {
	f.mu.Lock()
	defer f.mu.Unlock()
	scan := f.lastScans[r]
	// known counts the keys that have a digest now, so adding those already deleted estimates the earlier total.
	keysAtLastScan := max(known, n) + scan.deleted
	if float64(scan.deleted+n) <= r.ScanDeletes*float64(keysAtLastScan) {
		scan.deleted += n
		f.lastScans[r] = scan
		return true
	}
	scan.heldBackAt = time.Now()
	f.lastScans[r] = scan
	f.showGapLocked("too many Redis keys of table " + r.Name + " have disappeared to delete their rows before the next scan")
	f.publishLocked()
	return false
}

// markGone marks keys as deleted, as a scan does, unless Redis has lost them.
func (f *follower) markGone(ctx context.Context, r *route.Route, keys []string) error {
	if _, err := f.runner.Guard.CheckIntact(ctx, keys); err != nil {
		return err
	}
	scan := mappingScan{Finder: f.runner.Finder, route: r}
	return scan.recordGone(ctx, goneKeys{vanished: keys})
}
