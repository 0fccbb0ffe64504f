package reconcile

import (
	"context"
	"slices"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// A load repopulates Redis from the database, usually after a loss of data has halted the job:
//
//  1. begin stops the workers, and determines what Redis has lost (load_begin.go).
//  2. loadTable loads each mapping (load_table.go).
//  3. finish ends the halt, or records the progress for a later load of the remaining mappings.
//  4. releaseWorkers lets the workers resume, even after an error.

// A Prefer is the side that wins if a key differs from its rows.
type Prefer string

// The sides.
const (
	PreferDatabase Prefer = "database"
	PreferRedis    Prefer = "redis"
	noPreference   Prefer = "" // conflicts are only reported
)

// LoadOptions holds the fields of flush.LoadOptions, followed by the state and callbacks that the engine supplies.
type LoadOptions struct {
	Prefer   Prefer
	Expire   time.Duration // the TTL of the loaded keys
	DryRun   bool
	Progress func(Progress)

	IsFlushing bool     // a worker was writing all mappings when the load began
	Scanned    []string // see VerifyOptions

	ClaimJob     func(ctx context.Context) (epoch int64, err error)
	CheckWorkers func(ctx context.Context) error // fails if a process runs the job with other mappings
}

// A LoadResult says what a load did, or in a dry run what it would do. It becomes a flush.LoadResult.
type LoadResult struct {
	Tables      []Loaded
	HoldEnded   bool              // the load has ended the job's halt
	Unloaded    []string          // the tables for which the job stays halted
	LeftOut     map[string]string // the mappings that need no load, with the reasons
	Untaken     string            // a key that keeps the job halted, see findKeyAtRiskOfReplay
	IsAfterLoss bool              // Redis had lost the job's data
	RolledBack  bool              // Redis had been restored from an older snapshot, not emptied
}

// A loader stops the workers for one load, and ends the halt afterwards.
type loader struct {
	*Reconciler
	opts LoadOptions

	lease         *ledger.LoadLease // nil in a dry run
	flushAllStats string            // the FLUSHALL statistics from before the canary keys were read; endHalt checks them
	halted        bool              // the job is halted, or must be because Redis has lost its data
	rolledBack    bool              // Redis was restored from an older snapshot, not emptied
	loaded        []string          // the mappings that have been fully loaded since the loss
	canaries      ledger.Canaries   // which hash slots kept their data; nil unless the job is halted and spans several
}

// Load fills Redis from the rows of some mappings.
func (rc *Reconciler) Load(ctx context.Context, routes route.Routes, opts LoadOptions) (result LoadResult, err error) {
	l := &loader{Reconciler: rc, opts: opts}
	defer l.releaseWorkers(ctx)
	if err := l.begin(ctx); err != nil {
		return result, err
	}
	if l.halted {
		if err := opts.CheckWorkers(ctx); err != nil {
			return result, err
		}
	}
	result.IsAfterLoss = l.halted
	result.RolledBack = l.rolledBack
	result.Tables = []Loaded{}
	result.LeftOut = make(map[string]string)
	for _, r := range routes {
		if why := r.WhyNoLoad(); why != "" {
			result.LeftOut[r.Name] = why
			continue
		}
		loaded, err := loadTable(ctx, l, r)
		result.Tables = append(result.Tables, loaded)
		if err != nil {
			return result, err
		}
	}
	result.Untaken, err = l.findKeyAtRiskOfReplay(ctx)
	if err != nil {
		return result, err
	}
	if err := l.finish(ctx, &result); err != nil {
		return result, err
	}
	return result, nil
}

// findKeyAtRiskOfReplay returns a key of a mapping with take that has entries although Redis has lost its data, or "".
// Such entries may come from a snapshot and be in the database already. If the halt ended, a worker would write them again.
func (l *loader) findKeyAtRiskOfReplay(ctx context.Context) (key string, err error) {
	if !l.halted || l.rolledBack { // after a known rollback, the worker detects restored entries itself
		return "", nil
	}
	c, err := l.Job.Ledger.ReadControl(ctx)
	if err != nil {
		return "", err
	}
	server, isEmptyStart, err := l.Job.Ledger.ReadEmptyStart(ctx, c, source.OwnSlot)
	if err != nil {
		return "", err
	}
	// A server that started empty has only new entries. After a FLUSHALL, though, an operator may have imported old keys.
	ranFlushAll := server.FlushAllStats != ""
	if isEmptyStart && !ranFlushAll {
		return "", nil
	}
	return l.FindUntaken(ctx, l.Job.Routes.Filter(func(r *route.Route) bool { return r.Take }).Readers())
}

// preferenceFor returns the side that wins a conflict. A key whose hash slot kept its data is newer than its rows.
func (l *loader) preferenceFor(key string) Prefer {
	if l.canaries.IsKept(key) {
		return PreferRedis
	}
	return l.opts.Prefer
}

// finish records which mappings are fully loaded. It ends the halt if no mapping still needs a load, and no entry is at
// risk of being consumed twice.
func (l *loader) finish(ctx context.Context, result *LoadResult) error {
	l.recordComplete(result.Tables)
	result.Unloaded = l.awaitedMappings()
	risksReplay := result.Untaken != ""
	endsHalt := l.halted && len(result.Unloaded) == 0 && !risksReplay
	if l.opts.DryRun {
		result.HoldEnded = endsHalt
		return nil
	}
	if !l.halted {
		return l.lease.Renew(ctx) // fails if the load has lost the lease that kept the workers from writing
	}
	if !endsHalt {
		return l.lease.RecordLoaded(ctx, l.loaded)
	}
	if err := l.endHalt(ctx); err != nil {
		return err
	}
	result.HoldEnded = true
	return nil
}

// recordComplete adds the fully loaded mappings to l.loaded.
func (l *loader) recordComplete(results []Loaded) {
	for _, result := range results {
		if result.IsComplete() && !slices.Contains(l.loaded, result.Table) {
			l.loaded = append(l.loaded, result.Table)
		}
	}
}

// awaitedMappings returns the mappings that must still be loaded before the halt can end.
func (l *loader) awaitedMappings() (names []string) {
	if !l.halted {
		return nil
	}
	for _, r := range l.Job.Routes {
		if r.NeedsLoad() && !slices.Contains(l.loaded, r.Name) {
			names = append(names, r.Name)
		}
	}
	return names
}

// endHalt lets the job resume. It fails if Redis has lost data again during the load, or a worker uses different
// mappings.
func (l *loader) endHalt(ctx context.Context) error {
	if err := l.lease.Renew(ctx); err != nil {
		return err
	}
	if err := l.opts.CheckWorkers(ctx); err != nil {
		return err
	}
	if l.canaries != nil {
		intact, err := l.Job.Ledger.ConfirmCanaries(ctx, l.flushAllStats)
		if err != nil {
			return err
		}
		if !intact {
			return ledger.ErrLoadLost
		}
	}
	return l.lease.EndHalt(ctx)
}
