package reconcile

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// A Redis key that has changed since its last flush is normal while the application is writing, but counts as a
// difference once the application has stopped. Verify tells which applies by watching the mapping's keys for changes.

const (
	watchedKeys   = 100_000 // approximate limit, for large mappings
	watchTime     = 2 * time.Second
	watchInterval = 100 * time.Millisecond
)

// isBeingWritten reports whether the application is writing to the mapping's Redis keys. The first call blocks for
// about watchTime if nothing changes, and later calls reuse its result.
func (v *verifier) isBeingWritten(ctx context.Context) (bool, error) {
	// Change capture reports a write immediately, so one that the worker hasn't seen is assumed to have just happened.
	if v.route.Reader().Follow {
		return true, nil
	}

	if v.isLive == nil {
		hasChanged, err := v.watchKeys(ctx)
		if err != nil {
			return false, err
		}
		v.isLive = &hasChanged
	}
	return *v.isLive, nil
}

// watchKeys polls the mapping's keys until one changes or watchTime has passed.
func (v *verifier) watchKeys(ctx context.Context) (hasChanged bool, err error) {
	first, err := v.checksumKeys(ctx)
	if err != nil {
		return false, err
	}

	began := time.Now()
	for time.Since(began) < watchTime {
		if err := backoff.Sleep(ctx, watchInterval, nil); err != nil {
			return false, err
		}

		current, err := v.checksumKeys(ctx)
		if err != nil {
			return false, err
		}
		if current != first {
			return true, nil
		}
	}
	return false, nil
}

// checksumKeys returns a checksum of about watchedKeys Redis keys at most. It starts with those that differ from their
// rows (v.findings), which are always included, and continues with a scan of the mapping's keys.
func (v *verifier) checksumKeys(ctx context.Context) (uint64, error) {
	var sum uint64 // a sum doesn't depend on the order of the walk
	keyCount := 0
	add := func(keys []string) error {
		keys = lists.Distinct(keys)
		digests, err := v.computeDigests(ctx, keys)
		if err != nil {
			return err
		}

		for i, digest := range digests {
			sum += hashPair(keys[i], digest)
		}
		keyCount += len(keys)
		if keyCount >= watchedKeys {
			return errStopWalk
		}
		return nil
	}

	if err := add(v.findings.keys()); err != nil {
		return sum, ignoreStop(err)
	}
	err := v.Job.WalkKeys(ctx, route.Routes{v.route.Reader()}, func(_ int, keys []string, _ float64) error {
		return add(keys)
	})
	return sum, ignoreStop(err)
}
