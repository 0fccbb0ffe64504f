package reconcile

import (
	"context"
	"hash/maphash"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

// An unflushed change is normal while the application is writing, but counts as a difference once it has stopped. Verify
// tells these cases apart by watching the digests of the mapping's keys.

// An activity says whether the application writes the keys of a mapping.
type activity int

const (
	unwatched activity = iota // watchKeys hasn't run yet
	quiet                     // no key changed during watchTime
	live                      // a key changed
)

// A mapping is quiet if none of its keys changes for watchTime. In a large mapping, only about watchedKeys are watched.
const (
	watchedKeys   = 100_000
	watchTime     = 2 * time.Second
	watchInterval = 100 * time.Millisecond
)

// isBeingWritten reports whether an unflushed change may be newer than the start of the comparison. With Follow, the
// worker learns of changes immediately, so that is always true. Otherwise, the first call watches the keys.
func (v *verifier) isBeingWritten(ctx context.Context) (bool, error) {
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

// checksumKeys returns a checksum over the keys in v.findings and the mapping's other keys, up to watchedKeys.
func (v *verifier) checksumKeys(ctx context.Context) (sum uint64, err error) {
	seen := 0
	add := func(keys []string) error {
		keys = lists.Distinct(keys)
		digests, err := v.computeDigests(ctx, keys)
		if err != nil {
			return err
		}
		for i, digest := range digests {
			// Addition makes the checksum independent of the order in which the walk returns the keys.
			sum += maphash.Comparable(mismatchSeed, [2]string{keys[i], digest})
		}
		seen += len(keys)
		if seen >= watchedKeys {
			return errStopWalk
		}
		return nil
	}
	if err := add(v.findings.keys()); err != nil {
		return sum, ignoreStop(err)
	}
	err = v.Job.WalkKeys(ctx, route.Routes{v.route.Reader()}, func(_ int, keys []string, _ float64) error {
		return add(keys)
	})
	return sum, ignoreStop(err)
}

// computeDigests returns the digest that a scan would give each key, or for a stream its last ID. It is "" for a missing key.
func (v *verifier) computeDigests(ctx context.Context, keys []string) (digests []string, err error) {
	r := v.route.Reader()
	if r.Mapper.Type == rows.Stream {
		return v.Job.Ledger.ReadStreamEnds(ctx, keys)
	}
	if r.IsPaged {
		return v.computePagedDigests(ctx, keys)
	}
	for len(digests) < len(keys) { // a read has a byte limit, so it may cover only the first keys
		unread := keys[len(digests):]
		values, err := v.Job.Readers[r.Rank].ReadForScan(ctx, lists.Head(unread, source.MaxKeys))
		if err != nil {
			return nil, err
		}
		for i := range values {
			digest := ""
			if values[i].Exists() {
				digest = r.Mapper.Digest(&values[i])
			}
			digests = append(digests, digest)
		}
	}
	return digests, nil
}

func (v *verifier) computePagedDigests(ctx context.Context, keys []string) ([]string, error) {
	mapper := v.route.Mapper
	sums := make(map[string]rows.ItemDigest)
	digests := make(map[string]string)
	err := v.Job.Redis.WalkPages(ctx, mapper.Type, keys, func(pages []source.ItemPage) error {
		for _, p := range pages {
			sums[p.Key] = sums[p.Key].Add(p.Items)
			if p.Type == mapper.Type {
				digests[p.Key] = sums[p.Key].String()
			} else if p.Type != "" { // the key exists with the wrong type, so its digest covers only that type
				digests[p.Key] = mapper.Digest(&rows.Value{Type: p.Type})
			}
		}
		return nil
	})
	if err != nil {
		return nil, err
	}
	return lists.Map(keys, func(key string) string { return digests[key] }), nil
}
