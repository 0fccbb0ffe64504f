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

// EndHaltIfRefilled ends the halt after a loss if every row has its key. All mappings have to be plain mirrors, whose
// rows are copies of their keys. It stops the workers as a load does, which also notices a second loss.
func (rc *Reconciler) EndHaltIfRefilled(ctx context.Context, opts LoadOptions) (result Refill, err error) {
	l := &loader{Reconciler: rc, opts: opts}
	defer l.releaseWorkers(ctx)
	if err := l.begin(ctx); err != nil {
		return result, err
	}
	if !l.halted {
		return result, nil
	}
	for _, r := range rc.Job.Routes.Filter((*route.Route).NeedsLoad) {
		err := rc.eachParentPage(ctx, r, func(parents [][]any) error {
			if err := l.countMissing(ctx, r, parents, &result); err != nil {
				return err
			}
			// The lease that begin acquired keeps the workers stopped, so it must outlast the check.
			return l.renewLease(ctx)
		})
		if err != nil {
			return result, err
		}
	}
	if result.Missing > 0 {
		return result, nil
	}
	if err := l.endHalt(ctx); err != nil {
		return result, err
	}
	result.HaltEnded = true
	return result, nil
}

// countMissing derives a Redis key from each parent key, and counts those that neither exist nor have a pending delete.
func (l *loader) countMissing(ctx context.Context, r *route.Route, parents [][]any, result *Refill) error {
	var names []string
	for _, parent := range parents {
		if slices.ContainsFunc(parent, isUnreadable) { // no Redis key can map to this row
			continue
		}
		name := r.Mapper.KeyName(parent)
		if owner, _ := l.Job.Routes.Match(name); owner == r { // another mapping's pattern may take precedence
			names = append(names, name)
		}
	}
	isDeleted, err := l.Job.Ledger.RecordedDeletes(ctx, names)
	if err != nil {
		return err
	}
	states, err := l.Job.Ledger.KeyStates(ctx, names)
	if err != nil {
		return err
	}
	for i, state := range states {
		if !state.Exists && !isDeleted[i] {
			result.Missing++
			result.Example = cmp.Or(result.Example, names[i])
		}
	}
	return nil
}
