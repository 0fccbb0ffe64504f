package source

import (
	"context"
	"errors"
	"fmt"
	"math/bits"
	"time"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/backoff"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// A walk finds the keys that match a set of patterns. walkOnce scans each server and passes the names to a walker, which
// delivers them in chunks. If keys may have moved between servers meanwhile (see fingerprint.go), Walk starts over.

var walkScript = loadScript("walk")

// One request examines about walkStepKeys keys. It stops earlier once the matching key names exceed walkStepBytes.
const (
	walkStepKeys  = 4500
	walkStepBytes = 512 << 10
)

// maxWalkBytes limits the total size of the key names that a walk buffers before it visits them.
const maxWalkBytes = 2 << 20

// SkipKey is what Walk's indexOf returns for a key that should not be visited.
const SkipKey = -1

// unknownProgress is the progress that Walk reports on a cluster.
const unknownProgress = -1

// A walker buffers the keys that a walk finds, grouped by pattern.
type walker struct {
	indexOf func(key string) int
	visit   func(index int, keys []string, progress float64) error

	found    [][]string // by pattern index
	bytes    int        // of the keys in found
	progress float64
}

// WalkRetryDelay returns how long to sleep before an incomplete walk is repeated for a caller that is waiting.
func WalkRetryDelay(took time.Duration) time.Duration {
	const shortest, longest = 200 * time.Millisecond, 5 * time.Second
	return min(max(took, shortest), longest)
}

// KeysKeepMoving is logged after WarnAtWalk consecutive incomplete walks.
const (
	KeysKeepMoving = "keys keep moving between servers, so the scan is repeated until they rest"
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
	w := &walker{indexOf: indexOf, visit: visit, found: make([][]string, len(patterns))}
	for attempt := 1; ; attempt++ {
		began := time.Now()
		err := r.walkOnce(ctx, patterns, w)
		if err != nil && !errors.Is(err, errIncompleteWalk) {
			return err
		}
		isComplete := err == nil
		if err := w.visitAll(); err != nil {
			return err
		}
		if isComplete {
			return nil
		}
		if restart != nil {
			if err := restart(); err != nil {
				return err
			}
		}
		if attempt == WarnAtWalk {
			r.job.Log.Warn(KeysKeepMoving)
		}
		if err := backoff.Sleep(ctx, WalkRetryDelay(time.Since(began)), nil); err != nil {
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
	readFingerprint := r.readFingerprint
	if r.areInOwnSlot(patterns) {
		readFingerprint = r.readOwnFingerprint
	}
	before := readFingerprint(ctx)
	checkNoKeysMoved := func() error {
		if !before.isUnchanged(readFingerprint(ctx)) {
			return errIncompleteWalk
		}
		return ctx.Err() // after cancellation, the fingerprints may match only because both are empty
	}
	if err := r.scanCluster(ctx, globOf(patterns), w); err != nil {
		return err
	}
	if err := checkNoKeysMoved(); err != nil {
		return err
	}
	importers, err := r.findImporters(ctx, before)
	if err != nil {
		return err
	}
	if len(importers) == 0 {
		return nil
	}
	for _, routingKey := range importers {
		if err := r.scanServer(ctx, []string{routingKey}, patterns, w); err != nil {
			return err
		}
	}
	return checkNoKeysMoved()
}

// addKey buffers a key, and visits the buffered keys once a limit is reached.
func (w *walker) addKey(key string) error {
	i := w.indexOf(key)
	if i <= SkipKey {
		return nil
	}
	w.found[i] = append(w.found[i], key)
	w.bytes += rows.TextSize(key)
	switch {
	case len(w.found[i]) == MaxKeys:
		return w.visitPattern(i)
	case w.bytes > maxWalkBytes:
		return w.visitAll()
	}
	return nil
}

func (w *walker) visitPattern(i int) error {
	keys := w.found[i]
	w.found[i] = nil
	w.bytes -= rows.TextSize(keys...)
	return w.visit(i, keys, w.progress)
}

func (w *walker) visitAll() error {
	for i, keys := range w.found {
		if len(keys) > 0 {
			if err := w.visitPattern(i); err != nil {
				return err
			}
		}
	}
	return nil
}

// The layout of the reply of walk.lua.
const (
	walkCursor    = iota // the next SCAN cursor, which is "0" at the end
	walkTotalKeys        // DBSIZE
	walkKeys             // the key names found
	walkRunID            // the server's run_id, or "" if it is unavailable or one request covers the whole scan
	walkExamined         // the sum of the COUNT arguments of the script's SCAN calls
	walkReplyLength
)

// scanServer scans the cluster node that routingKeys lead to, or the only server if routingKeys is nil.
func (r *Redis) scanServer(ctx context.Context, routingKeys []string, patterns []*rows.Pattern, w *walker) error {
	var runID string
	var examined int64
	step := stepArgs(patterns)
	cursor := "0"
	for {
		reply, err := r.EvalList(ctx, walkScript, walkReplyLength, routingKeys, append([]string{cursor}, step...)...)
		if err != nil {
			return err
		}
		server, _ := reply[walkRunID].(string)
		if cursor != "0" && server != runID { // the cursor came from another server process
			return errIncompleteWalk
		}
		runID = server
		cursor, _ = reply[walkCursor].(string)
		examined += script.Number(reply[walkExamined])
		if isOnlyServer := routingKeys == nil; isOnlyServer {
			w.progress = estimateProgress(cursor, examined, script.Number(reply[walkTotalKeys]))
		}
		for _, key := range script.Texts(reply[walkKeys]) {
			if err := w.addKey(key); err != nil {
				return err
			}
		}
		if cursor == "0" {
			return nil
		}
	}
}

// scanCluster scans all primaries.
func (r *Redis) scanCluster(ctx context.Context, glob string, w *walker) error {
	conn, err := r.clusterConn()
	if err != nil {
		return err
	}
	w.progress = unknownProgress
	for key, err := range script.Scan(ctx, conn, glob) {
		if err != nil {
			return r.wrapError(err)
		}
		if err := w.addKey(key); err != nil {
			return err
		}
	}
	return nil
}

// estimateProgress returns the fraction of the server's hash table that has been scanned.
func estimateProgress(cursor string, examined, totalKeys int64) float64 {
	if cursor == "0" {
		return 1
	}
	return min(1, float64(examined)/float64(tableSize(totalKeys)))
}

// tableSize returns the minimum size of the server's hash table: the next power of two.
func tableSize(keys int64) int64 {
	return int64(1) << bits.Len64(uint64(max(0, keys-1)))
}
