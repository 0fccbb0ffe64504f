package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// FindUntaken returns a Redis key from which a worker would consume entries now, or "" if there is none.
func (rc *Reconciler) FindUntaken(ctx context.Context, takers route.Routes) (string, error) {
	var found string
	err := rc.walkPreviews(ctx, takers, func(v *preview) error {
		if len(v.Changes) > 0 {
			found = v.Changes[0].Mark.Key
			return errStopWalk
		}
		// An entry that the worker would consume and then park counts too, because a retry can still write it.
		for _, parked := range v.Parks {
			if parked.Kind == ledger.TakenEntry {
				found = parked.Mark.Key
				return errStopWalk
			}
		}
		return nil
	})
	return found, ignoreStop(err)
}
