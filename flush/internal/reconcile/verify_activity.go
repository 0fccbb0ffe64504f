package reconcile

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A Redis key that has changed since its last flush is normal while the application is writing, but counts as a
// difference once the application has stopped. Verify tells which applies by watching the mapping's keys for changes.

// An activity says whether the application writes the keys of a mapping.
type activity int

const (
	unwatched activity = iota // watchKeys hasn't run yet
	quiet                     // no key changed during watchTime
	live                      // a key changed
)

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

	if v.activity == unwatched {
		observed, err := v.watchKeys(ctx)
		if err != nil {
			return false, err
		}
		v.activity = observed
	}
	return v.activity == live, nil
}

// watchKeys polls the mapping's keys until one changes or watchTime has passed.
func (v *verifier) watchKeys(ctx context.Context) (activity, error) {
	first, err := v.checksumKeys(ctx)
	if err != nil {
		return unwatched, err
	}

	began := time.Now()
	for time.Since(began) < watchTime {
		select {
		case <-ctx.Done():
			return unwatched, context.Cause(ctx)
		case <-time.After(watchInterval):
		}

		current, err := v.checksumKeys(ctx)
		if err != nil {
			return unwatched, err
		}
		if current != first {
			return live, nil
		}
	}
	return quiet, nil
}

// checksumKeys returns a checksum of about watchedKeys Redis keys at most. It starts with those that differ from their
// rows (v.findings), which are always included, and continues with a scan of the mapping's keys.
func (v *verifier) checksumKeys(ctx context.Context) (uint64, error) {
	var checksum keyChecksum
	if err := v.addToChecksum(ctx, &checksum, v.findings.keys()); err != nil {
		return 0, err
	}
	if checksum.isFull() {
		return checksum.sum, nil
	}

	err := v.Job.WalkKeys(ctx, route.Routes{v.route.Reader()}, func(_ int, keys []string, _ float64) error {
		if err := v.addToChecksum(ctx, &checksum, keys); err != nil {
			return err
		}
		if checksum.isFull() {
			return errStopWalk
		}
		return nil
	})
	return checksum.sum, ignoreStop(err)
}

// A keyChecksum sums the hashes of Redis keys and their digests. A sum doesn't depend on the order of the walk.
type keyChecksum struct {
	sum      uint64
	keyCount int
}

func (c *keyChecksum) isFull() bool { return c.keyCount >= watchedKeys }

func (v *verifier) addToChecksum(ctx context.Context, checksum *keyChecksum, keys []string) error {
	keys = lists.Distinct(keys)
	digests, err := v.computeDigests(ctx, keys)
	if err != nil {
		return err
	}

	for i, digest := range digests {
		checksum.sum += hashPair(keys[i], digest)
	}
	checksum.keyCount += len(keys)
	return nil
}
