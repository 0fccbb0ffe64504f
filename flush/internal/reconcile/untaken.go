package reconcile

import (
	"context"

	"github.com/lockkeeper/lockkeeper/flush/internal/ledger"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// FindUntaken returns a Redis key from which a worker would consume entries now, or "" if there is none.
func (rc *Reconciler) FindUntaken(ctx context.Context, takers route.Routes) (string, error) {
	var found string
	stopAtFirst := func(v *preview) error {
		key, ok := v.firstConsumedKey()
		if !ok {
			return nil
		}
		found = key
		return errStopWalk
	}

	err := rc.Job.WalkKeys(ctx, takers, func(takerIndex int, keys []string, _ float64) error {
		return rc.eachPreview(ctx, takers[takerIndex], keys, stopAtFirst)
	})
	return found, ignoreStop(err)
}

// firstConsumedKey returns the Redis key of an entry that a worker would consume. That includes an entry that it
// would then park, because a retry can still write it.
func (v *preview) firstConsumedKey() (key string, ok bool) {
	if len(v.Changes) > 0 {
		return v.Changes[0].Mark.Key, true
	}
	for _, parked := range v.Parks {
		if parked.Kind == ledger.TakenEntry {
			return parked.Mark.Key, true
		}
	}
	return "", false
}
