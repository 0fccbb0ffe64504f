package scan

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/guard"
	"github.com/lockkeeper/lockkeeper/flush/internal/job"
	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A scan detects changes by comparing each Redis key with its stored digest:
//
//  1. markChangedKeys walks the keyspace, and marks the keys whose digest differs as dirty (digests.go).
//  2. handleGone handles the keys that have a digest but no longer exist (gone_keys.go).

// ErrFailed means that a scan couldn't finish, so some changes may not be marked.
var ErrFailed = errors.New("flush: a scan has failed")

// A RefusedError reports that a scan refused to delete rows because too many Redis keys disappeared. It is exported
// as flush.ScanRefusedError.
type RefusedError struct {
	Table      string
	Keys, Gone int // keys found, and keys that disappeared since the previous scan
}

func (e *RefusedError) Error() string {
	return fmt.Sprintf("flush: %d of %d keys of the table %s have disappeared at once, so no row is deleted",
		e.Gone, e.Keys+e.Gone, e.Table)
}

func (*RefusedError) Unwrap() error { return ErrFailed }

// A Finder scans the keys of one job. Any process may use it.
type Finder struct {
	Job   *job.Job
	Guard *guard.Guard

	// CheckDeletes refuses the deletes of a mapping if two of its Redis keys can have the same row.
	CheckDeletes func(ctx context.Context, r *route.Route) error
}

// A Result describes one scan of one mapping.
type Result struct {
	Table string    // the mapping's name
	At    time.Time // when the scan finished
	Took  time.Duration

	Keys    int  // keys found
	Changed int  // keys marked as dirty
	Gone    int  // keys that disappeared since the previous scan
	Deleted int  // keys marked as deleted
	Refused bool // too many keys are gone, so no row is deleted

	Trouble, TroubleSource string // the error of a failed scan, and where it came from

	// The remaining fields help to diagnose a misconfigured mapping.
	Ignored          int    // keys, entries or members that were left in Redis
	WhyIgnored       string // the reason for one of them
	NothingFits      bool   // the scan found data, but none of it matches the mapping
	Unmatched        int    // keys that have the mapping's prefix, but match no mapping
	UnmatchedExample string
	WhyNoKeys        string // the likely reason why no key matches
	Advice           string // see adviseFollow
}

// A mappingScan is one scan of one mapping.
type mappingScan struct {
	*Finder
	route    *route.Route
	result   Result
	err      error
	waited   time.Duration // the part of result.Took spent waiting for the database
	walked   time.Duration // the part of result.Took spent walking the keyspace
	hasMatch bool          // an entry name has matched the mapping or, in scanChangedSet, a Redis key has

	incomplete    bool // the walk may have missed keys
	defersDeletes bool // keys have disappeared, and deleting their rows needs a complete scan
}

func (f *Finder) newMappingScan(r *route.Route) mappingScan {
	return mappingScan{Finder: f, route: r, result: Result{Table: r.Name}}
}

// recordWalkEnd records the error that the walk returned, if any. An incomplete walk doesn't fail the scan, and a scan
// that has already failed keeps its own error.
func (s *mappingScan) recordWalkEnd(walkErr error) {
	if errors.Is(walkErr, errIncomplete) {
		s.incomplete = true
		return
	}
	if s.err == nil {
		s.err = walkErr
	}
}

// sawAllKeys reports whether the scan succeeded, and its walk was complete.
func (s *mappingScan) sawAllKeys() bool {
	if s.err != nil {
		return false
	}
	return !s.incomplete
}

func (s *mappingScan) finish(began time.Time) {
	s.result.At = time.Now().UTC().Truncate(time.Millisecond)
	s.result.Took = time.Since(began).Round(time.Millisecond)
}

// ScanOnce compares the keys of some mappings with their digests, and marks those that differ. It returns the first
// mapping's result, and the errors of all. Without marksDeletes, keys that have disappeared are left to a later scan,
// and it is an error if their rows would have to be deleted.
func (f *Finder) ScanOnce(ctx context.Context, wanted route.Routes, marksDeletes bool) (Result, error) {
	mode := leaveGoneKeys
	if marksDeletes {
		mode = recordGoneKeys
	}

	scans := f.scanKeyspace(ctx, wanted, mode)
	for _, r := range wanted {
		if r.HasChangedSet() {
			scans = append(scans, f.scanChangedSet(ctx, r))
		}
	}

	if len(scans) == 0 {
		return Result{}, nil
	}
	return scans[0].result, scans.Err()
}

// scanKeyspace scans the wanted mappings in a walk of their own, except for those that only read a Changed set.
func (f *Finder) scanKeyspace(ctx context.Context, wanted route.Routes, mode goneMode) Scans {
	searched := wanted.Filter(func(r *route.Route) bool { return r.IsSearched })
	onlyChangedSets := len(wanted) > 0 && len(searched) == 0
	if onlyChangedSets {
		return nil
	}

	visitKeys := func(ctx context.Context, restart func() error, visit job.Visit) error {
		return f.Job.WalkKeysWith(ctx, searched, job.WalkOptions{Restart: restart}, visit)
	}
	return f.scanRoutes(ctx, searched, mode, visitKeys)
}

// A keySource calls visit with all Redis keys of the scanned mappings. If it has to start over, it either calls restart
// before it repeats the keys, or returns errIncomplete.
type keySource func(ctx context.Context, restart func() error, visit job.Visit) error

// scanRoutes scans several mappings in one walk. An error in one mapping, such as a missing permission, doesn't stop
// the others.
func (f *Finder) scanRoutes(ctx context.Context, wanted route.Routes, mode goneMode, visitKeys keySource) Scans {
	began := time.Now()
	scans := make(Scans, len(wanted))
	for i, r := range wanted {
		scans[i] = f.newMappingScan(r)
	}

	walkErr := f.markChangedKeys(ctx, scans, visitKeys)

	for i := range scans {
		scan := &scans[i]
		scan.recordWalkEnd(walkErr)
		if scan.err == nil {
			scan.err = scan.handleGone(ctx, mode)
		}
		scan.finish(began)
	}
	return scans
}

// markChangedKeys walks the keys of all scans, and marks those that changed. It returns errors that affect all scans,
// and stores a single mapping's error in its scan.
func (f *Finder) markChangedKeys(ctx context.Context, scans Scans, visitKeys keySource) error {
	control, err := f.Guard.CheckIntact(ctx, nil)
	if err != nil {
		return err
	}
	if err := f.announceDigests(ctx, scans, control); err != nil {
		return err
	}

	markChunk := func(routeIndex int, keys []string, _ float64) error {
		scan := &scans[routeIndex]
		if scan.err == nil {
			scan.err = scan.markChanged(ctx, keys)
		}
		return ctx.Err()
	}
	return visitKeys(ctx, scans.resetKeyCounts, markChunk)
}

// announceDigests tells the workers about the mappings that are scanned for the first time. From then on, they
// maintain the digests of those mappings, even if they don't scan them.
func (f *Finder) announceDigests(ctx context.Context, scans Scans, control ledger.Control) error {
	for i := range scans {
		r := scans[i].route
		if r.Take || control.HasDigests(r.Name) {
			continue
		}
		if err := f.Job.Ledger.AnnounceDigests(ctx, r.Name); err != nil {
			return err
		}
	}
	return nil
}

// Scans are the scans of one walk.
type Scans []mappingScan

// Err returns the errors of all scans.
func (scans Scans) Err() error {
	errs := make([]error, len(scans))
	for i := range scans {
		errs[i] = scans[i].err
	}
	return errors.Join(errs...)
}

// resetKeyCounts is the restart callback of a keySource. It keeps the repeated keys from being counted twice.
func (scans Scans) resetKeyCounts() error {
	for i := range scans {
		scans[i].result.Keys = 0
	}
	return nil
}
