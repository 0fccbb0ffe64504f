package reconcile

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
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
