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

// The operations that a mark can record. touch.lua marks an update only if the key exists, and a delete only if it
// doesn't. The forced operations mark the key either way.
const (
	opUpdate = "U"
	opDelete = "D"

	opForceUpdate = "u"
	opForceDelete = "d"
)

// A Mark records that a key is dirty.
type Mark struct {
	Key             string
	Version         string // includes opUpdate or opDelete; "" for a key marked without a version, which counts as an update
	HasParkedDelete bool   // an earlier delete of the key is parked, see AddParkedState
}

// IsDelete reports whether the mark records a delete. That includes the operation "DU", which intake.lua records for a
// deleted key if it can't check whether the key exists again.
func (m Mark) IsDelete() bool { return m.HasParkedDelete || strings.Contains(m.Version, opDelete) }

// IsFromApplication reports whether the application itself has marked the key. The versions of a worker's marks begin with 0.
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

// markKeys marks keys[i] with the operation ops[i], and returns the number of new marks. mappingName is needed only for
// opDelete, which also removes the key's digest.
func (l *Ledger) markKeys(ctx context.Context, mappingName string, keys, ops []string) (marked int, err error) {
	err = l.redis.EachRun(ctx, keys, func(local, remote []string) error {
		// Each call has either local keys, which the script can access, or remote keys, which are elsewhere in a cluster.
		// It never has both, so their operations start at ops[0] in either case.
		args := slices.Clone(ops[:len(local)])
		remoteCount := len(remote) / 2 // each remote key is followed by whether it exists
		for i := range remoteCount {
			key := remote[2*i]
			exists := remote[2*i+1]
			args = append(args, key, exists, ops[i])
		}
		reply, err := l.redis.Eval(ctx, touchScript, append(l.digestKeys(mappingName), local...), args...)
		if err != nil {
			return err
		}
		marked += parseCount(reply)
		ops = ops[len(local)+remoteCount:]
		return nil
	})
	return marked, err
}

// ForgetChanges removes the marks, digests and parked records of some keys of one mapping.
func (l *Ledger) ForgetChanges(ctx context.Context, mappingName string, keys []string) error {
	k := &l.keys
	records := []string{k.Versions, k.Parked, k.Digests(mappingName), k.Changed, k.Deleted, k.Dirty, k.Waiting, k.Held(mappingName)}
	_, err := l.evalInChunks(ctx, forgetScript, records, nil, keys, source.MaxKeys)
	return err
}
