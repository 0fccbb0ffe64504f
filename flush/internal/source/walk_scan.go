package source

import (
	"context"
	"errors"
	"math/bits"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var walkScript = loadScript("walk")

// The limits that stepArgs passes to walk.lua. A call stops when it reaches either.
const (
	walkStepKeys  = 4500      // keys examined
	walkStepBytes = 512 << 10 // total size of the matching key names
)

// The layout of the reply of walk.lua. One call may run SCAN several times.
const (
	walkCursor    = iota // "0" at the end of the scan
	walkTotalKeys        // DBSIZE
	walkKeys             // the key names found
	walkRunID            // the server's run_id, or "" if it is unavailable or one step covers the whole scan
	walkExamined         // the sum of the COUNT arguments of the SCAN calls
	walkReplyLength
)

// scanCluster scans all primaries that the Redis client lists, and passes the keys that may match to w.
func (r *Redis) scanCluster(ctx context.Context, patterns []*rows.Pattern, w *walker) error {
	conn, err := r.clusterConn()
	if err != nil {
		return err
	}
	w.progress = unknownProgress
	for key, err := range script.Scan(ctx, conn, globOf(patterns)) {
		if errors.Is(err, script.ErrHiddenServers) {
			err := r.scanHiddenPrimaries(ctx, patterns, w)
			if script.IsSlotMoving(err) {
				return errIncompleteWalk
			}
			return err
		}
		if err != nil {
			return r.wrapError(err)
		}
		if err := w.addKey(key); err != nil {
			return err
		}
	}
	return nil
}

// scanHiddenPrimaries reaches the primaries through routing keys, for a client that can't list them. Even a job that
// relies on marks has to scan after a database restore, and to find stranded marks.
func (r *Redis) scanHiddenPrimaries(ctx context.Context, patterns []*rows.Pattern, w *walker) error {
	if r.areInOwnSlot(patterns) {
		return r.scanServer(ctx, r.ownRoutingKeys(), patterns, w)
	}

	ranges, err := r.queryClusterSlots(ctx)
	if err != nil {
		return err
	}
	for _, slot := range script.LastSlots(ranges) {
		if err := r.scanServer(ctx, r.routingKeys(slot), patterns, w); err != nil {
			return err
		}
	}
	return nil
}

// scanServer scans one server with walk.lua, and passes the keys that it finds to w.
//
// Without a cluster, routingKeys is nil. On a cluster, it directs the script to a node that the client doesn't list,
// such as one that is still importing its first hash slot.
func (r *Redis) scanServer(
	ctx context.Context, routingKeys []string, patterns []*rows.Pattern, w *walker,
) error {
	isOnlyServer := routingKeys == nil
	args := stepArgs(patterns)

	cursor := "0"
	var cursorRunID string
	var examined int64
	for {
		reply, err := r.EvalList(ctx, walkScript, walkReplyLength, routingKeys, append([]string{cursor}, args...)...)
		if err != nil {
			return err
		}
		nextCursor, _ := reply[walkCursor].(string)
		runID, _ := reply[walkRunID].(string)

		// A cursor is only valid in the server process that returned it. After a restart or a failover,
		// SCAN still accepts it, but skips keys.
		isFirstStep := cursor == "0"
		if !isFirstStep && runID != cursorRunID {
			return errIncompleteWalk
		}

		examined += script.Number(reply[walkExamined])
		if isOnlyServer {
			w.progress = estimateProgress(nextCursor, examined, script.Number(reply[walkTotalKeys]))
		}
		for _, key := range script.Texts(reply[walkKeys]) {
			if err := w.addKey(key); err != nil {
				return err
			}
		}

		if nextCursor == "0" {
			return nil
		}
		cursor = nextCursor
		cursorRunID = runID
	}
}

// estimateProgress returns roughly which fraction of a scan is done. examined is a sum of COUNT hints, not an exact
// number of keys, so the result is capped at 1.
func estimateProgress(cursor string, examined, totalKeys int64) float64 {
	if cursor == "0" {
		return 1
	}
	return min(1, float64(examined)/float64(tableSize(totalKeys)))
}

// tableSize returns the minimum size of the hash table that SCAN traverses: the next power of two.
func tableSize(keys int64) int64 {
	return int64(1) << bits.Len64(uint64(max(0, keys-1)))
}
