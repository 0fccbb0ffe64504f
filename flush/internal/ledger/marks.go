package ledger

import (
	"context"
	"slices"
	"strings"

	"github.com/lockkeeper/lockkeeper/flush/internal/source"
)

var (
	touchScript  = loadScript("touch")
	forgetScript = loadScript("forget")
)

// The operations that a mark can record. touch.lua marks an update only if the key exists, and a delete only
// if it doesn't. The forced operations mark the key either way.
const (
	opUpdate = "U"
	opDelete = "D"

	opForceUpdate = "u"
	opForceDelete = "d"
)

// A Mark records that a key is dirty.
type Mark struct {
	Key string

	// Version is a number followed by the operation:
	//
	//	"42U"   an update
	//	"42D"   a delete
	//	"42DU"  a delete, but intake.lua couldn't check whether the key exists again
	//	"042U"  a leading zero means that a worker marked the key, not the application
	//	""      marked without a version, which counts as an update
	Version string

	// HasParkedDelete is set by AddParkedState if an earlier delete of the key is parked.
	HasParkedDelete bool
}

// IsDelete reports whether the mark records a delete, which includes "DU".
func (m Mark) IsDelete() bool { return m.HasParkedDelete || strings.Contains(m.Version, opDelete) }

// IsFromApplication reports whether the application itself has marked the key.
func (m Mark) IsFromApplication() bool { return m.Version != "" && m.Version[0] != '0' }

// noMapping is the mapping name to pass to markKeys for operations that don't touch digests.
const noMapping = ""

// MarkChanged marks keys as dirty, skipping any that don't exist. It returns the number of new marks.
func (l *Ledger) MarkChanged(ctx context.Context, keys []string) (int, error) {
	return l.markKeys(ctx, noMapping, keys, slices.Repeat([]string{opUpdate}, len(keys)))
}

// MarkDeleted marks a mapping's keys as deleted, skipping any that exist. It returns the number of new marks.
func (l *Ledger) MarkDeleted(ctx context.Context, mappingName string, keys []string) (int, error) {
	return l.markKeys(ctx, mappingName, keys, slices.Repeat([]string{opDelete}, len(keys)))
}

// markKeys marks keys[i] with the operation ops[i], and returns the number of new marks. mappingName is needed
// only for opDelete, which also removes the key's digest.
func (l *Ledger) markKeys(ctx context.Context, mappingName string, keys, ops []string) (int, error) {
	marked := 0
	remainingOps := ops
	err := l.eachKeyRun(ctx, keys, func(run keyRun) error {
		runOps := remainingOps[:run.keyCount()]
		remainingOps = remainingOps[len(runOps):]

		scriptKeys := append(l.digestKeys(mappingName), run.local...)
		reply, err := l.redis.Eval(ctx, touchScript, scriptKeys, touchArgs(run, runOps)...)
		if err != nil {
			return err
		}
		marked += parseCount(reply)
		return nil
	})
	return marked, err
}

// touchArgs returns the ARGV of touch.lua. For example, to update user:7 and delete user:8:
//
//	U D                    local keys: they are in KEYS, so the script checks whether they exist
//	user:7 1 U user:8 0 D  remote keys: they are in other hash slots, so 1 or 0 says whether they exist
func touchArgs(run keyRun, ops []string) []string {
	if len(run.local) > 0 {
		return slices.Clone(ops)
	}

	var args []string
	for i, op := range ops {
		key, exists := run.remoteKey(i)
		args = append(args, key, exists, op)
	}
	return args
}

// ForgetChanges removes the marks, digests and parked records of some keys of one mapping.
func (l *Ledger) ForgetChanges(ctx context.Context, mappingName string, keys []string) error {
	k := &l.keys
	records := []string{
		k.Versions, k.Parked, k.Digests(mappingName), // hashes
		k.Changed, k.Deleted, // sets
		k.Dirty, k.Waiting, k.Held(mappingName), // sorted sets
	}
	var noCommonArgs []string
	_, err := l.evalInChunks(ctx, forgetScript, records, noCommonArgs, keys, source.MaxKeys)
	return err
}
