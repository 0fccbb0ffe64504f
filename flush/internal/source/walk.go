package source

import (
	"context"
	"errors"
	"fmt"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
)

// A walk finds the keys that match a set of patterns. walkOnce scans each server and passes the names to a walker, which
// delivers them in chunks. If keys may have moved between servers meanwhile (see fingerprint.go), Walk starts over.

// SkipKey is what Walk's indexOf returns for a key that should not be visited.
const SkipKey = -1

// unknownProgress is the progress that Walk reports on a cluster.
const unknownProgress = -1

// WalkRetryDelay returns how long to sleep before an incomplete walk is repeated for a caller that is waiting.
func WalkRetryDelay(took time.Duration) time.Duration {
	const shortest, longest = 200 * time.Millisecond, 5 * time.Second
	return min(max(took, shortest), longest)
}

// KeysKeepMoving is logged after WarnAtWalk consecutive incomplete walks.
const (
	KeysKeepMoving = "keys keep moving between servers; repeating the scan until they stop"
	WarnAtWalk     = 3
)

// errIncompleteWalk says that a walk may have missed keys.
var errIncompleteWalk = errors.New("keys have moved between servers during a scan")

// Walk scans the keyspace and calls visit with up to MaxKeys keys of one pattern at a time. indexOf returns the index of a
// key's pattern, or SkipKey. progress is an estimate from 0 to 1, or negative on a cluster.
//
// Every key that exists throughout the walk is visited at least once. After a slot migration or a failover, Walk calls
// restart, which may be nil, and starts over, until one scan completes undisturbed or ctx is canceled. An error from
// restart ends the walk, after visit has received every key found so far.
func (r *Redis) Walk(ctx context.Context, patterns []*rows.Pattern, indexOf func(key string) int,
	visit func(index int, keys []string, progress float64) error, restart func() error,
) error {
	if err := r.detectLayout(ctx); err != nil {
		return err
	}

	w := &walker{
		indexOf:       indexOf,
		visit:         visit,
		keysByPattern: make([][]string, len(patterns)),
	}
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := r.walkOnce(ctx, patterns, w)
		if err == nil {
			return w.visitAll()
		}
		if !errors.Is(err, errIncompleteWalk) {
			return err
		}

		// The scan may have missed keys. Deliver those that it has found, and start over.
		if err := w.visitAll(); err != nil {
			return err
		}
		if restart != nil {
			if err := restart(); err != nil {
				return err
			}
		}
		if attempt == WarnAtWalk {
			r.job.Log.Warn(KeysKeepMoving)
		}

		delay := WalkRetryDelay(time.Since(began))
		if err := backoff.Sleep(ctx, delay, nil); err != nil {
			return r.wrapError(fmt.Errorf("%w: %w", errIncompleteWalk, err))
		}
	}
}

// walkOnce scans each server once. It returns errIncompleteWalk if that may not have been enough.
func (r *Redis) walkOnce(ctx context.Context, patterns []*rows.Pattern, w *walker) error {
	if r.layout.Load() != layoutCluster {
		return r.scanServer(ctx, nil, patterns, w)
	}
	return r.walkCluster(ctx, patterns, w)
}

// walkCluster scans the primaries, and then any nodes that are importing their first slot, which clients don't list yet.
// After each step, it checks that no keys have moved since the start. It does so by comparing fingerprints, which are
// summaries of the cluster's state that change with a slot migration or failover.
func (r *Redis) walkCluster(ctx context.Context, patterns []*rows.Pattern, w *walker) error {
	before := r.readFingerprint(ctx, patterns)

	if err := r.scanCluster(ctx, patterns, w); err != nil {
		return err
	}
	if err := r.checkNoKeysMoved(ctx, patterns, before); err != nil {
		return err
	}

	// Each importing node is represented by a key name that routes requests to it.
	importers, err := r.findImporters(ctx, before)
	if err != nil || len(importers) == 0 {
		return err
	}
	for _, routingKey := range importers {
		if err := r.scanServer(ctx, []string{routingKey}, patterns, w); err != nil {
			return err
		}
	}
	return r.checkNoKeysMoved(ctx, patterns, before)
}

// checkNoKeysMoved returns errIncompleteWalk if the cluster's fingerprint has changed.
func (r *Redis) checkNoKeysMoved(ctx context.Context, patterns []*rows.Pattern, before *fingerprint) error {
	now := r.readFingerprint(ctx, patterns)
	if !before.isUnchanged(now) {
		return errIncompleteWalk
	}

	// If ctx is canceled, the fingerprints may match only because both are empty.
	return ctx.Err()
}
