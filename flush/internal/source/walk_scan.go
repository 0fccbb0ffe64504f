package source

import (
	"context"
	"math/bits"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

var walkScript = loadScript("walk")

// One request examines about walkStepKeys keys. It stops earlier once the matching key names exceed walkStepBytes.
const (
	walkStepKeys  = 4500
	walkStepBytes = 512 << 10
)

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
