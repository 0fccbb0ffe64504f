package reconcile

import (
	"cmp"
	"context"
	"slices"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// An application may repopulate Redis by itself after a loss of data. The job then needs no load, only a check that no
// Redis key is missing.

// A Refill is the result of EndHaltIfRefilled.
type Refill struct {
	HaltEnded bool
	Missing   int    // keys that have rows, and neither exist nor are marked as deleted
	Example   string // one of them
}

// EndHaltIfRefilled resumes a job that was halted by a loss of data, provided that every row has its Redis key
// again. All mappings must be mirrors, whose rows are copies of their keys.
//
// It uses a loader only to stop the workers, and to detect a second loss during the check.
func (rc *Reconciler) EndHaltIfRefilled(ctx context.Context, opts LoadOptions) (Refill, error) {
	l := &loader{Reconciler: rc, opts: opts}
	defer l.releaseWorkers(ctx)
	if err := l.begin(ctx); err != nil {
		return Refill{}, err
	}
	if !l.halted {
		return Refill{}, nil
	}

	var result Refill
	for _, r := range rc.Job.Routes.Filter((*route.Route).NeedsLoad) {
		if err := l.countMissingInTable(ctx, r, &result); err != nil {
			return result, err
		}
	}
	if result.Missing > 0 {
		return result, nil
	}

	if err := l.endHalt(ctx); err != nil {
		return Refill{}, err
	}
	return Refill{HaltEnded: true}, nil
}

// countMissingInTable adds to result the Redis keys that are missing for the rows of a mapping's table.
func (l *loader) countMissingInTable(ctx context.Context, r *route.Route, result *Refill) error {
	return l.eachPKPrefixPage(ctx, r, func(pkPrefixes [][]any) error {
		redisKeys := l.expectedRedisKeys(r, pkPrefixes)
		if err := l.countMissing(ctx, redisKeys, result); err != nil {
			return err
		}
		// The lease that begin acquired keeps the workers stopped, so it must outlast the check.
		return l.renewLeaseUnlessDryRun(ctx)
	})
}

// expectedRedisKeys returns the Redis keys from which r would write the rows with these PK prefixes. It skips
// the rows that no Redis key of r can map to.
func (l *loader) expectedRedisKeys(r *route.Route, pkPrefixes [][]any) []string {
	var redisKeys []string
	for _, pkPrefix := range pkPrefixes {
		if slices.ContainsFunc(pkPrefix, isUnreadable) {
			continue // a stored value can't be converted to the type that the mapping gives its column
		}

		// Another mapping's pattern may take precedence for this name.
		redisKey := r.Mapper.KeyName(pkPrefix)
		if owner, _ := l.Job.Routes.Match(redisKey); owner == r {
			redisKeys = append(redisKeys, redisKey)
		}
	}
	return redisKeys
}

// countMissing adds to result the Redis keys that neither exist nor have a pending delete.
func (l *loader) countMissing(ctx context.Context, redisKeys []string, result *Refill) error {
	isDeleted, err := l.Job.Ledger.RecordedDeletes(ctx, redisKeys)
	if err != nil {
		return err
	}
	states, err := l.Job.Ledger.KeyStates(ctx, redisKeys)
	if err != nil {
		return err
	}

	for i, state := range states {
		if state.Exists || isDeleted[i] {
			continue
		}
		result.Missing++
		result.Example = cmp.Or(result.Example, redisKeys[i])
	}
	return nil
}
