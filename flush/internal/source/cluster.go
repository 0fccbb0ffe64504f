package source

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// On a cluster, a request can only use keys from one hash slot. This file separates local keys, which share the slot of
// the job's own keys, from remote keys, which need requests of their own. On a single server, all keys are local.

// HasRemoteKeys reports whether Redis is a cluster and a mapping can have keys outside the job's own hash slot.
func (r *Redis) HasRemoteKeys(ctx context.Context) (bool, error) {
	if err := r.detectLayout(ctx); err != nil {
		return false, err
	}
	return r.layout.Load() == layoutCluster && !r.job.usesOneSlot(), nil
}

func (r *Redis) isRemote(key string) bool {
	return r.layout.Load() == layoutCluster && script.Slot(key) != r.ownSlot
}

// OwnSlot is a placeholder for the hash slot of the job's own keys. On a single server, every key counts as being in it.
const OwnSlot = -1

// SlotOf returns the hash slot of a remote key, or OwnSlot for a local one. The key must already have been scanned or
// read, because that is when a cluster is detected.
func (r *Redis) SlotOf(key string) int {
	if r.isRemote(key) {
		return int(script.Slot(key))
	}
	return OwnSlot
}

// RemoteSlots returns the distinct slots of the remote keys. The keys must already have been read.
func (r *Redis) RemoteSlots(keys []string) []uint16 {
	var slots []uint16
	for _, key := range keys {
		if r.isRemote(key) {
			slots = append(slots, script.Slot(key))
		}
	}
	slices.Sort(slots)
	return slices.Compact(slots)
}

// firstRun returns the leading keys that are either all remote or all local. For keys that are local, local,
// remote and local, it returns the first two.
func (r *Redis) firstRun(keys []string) (run []string, isRemote bool) {
	isRemote = r.isRemote(keys[0])
	for i, key := range keys {
		if r.isRemote(key) != isRemote {
			return keys[:i], isRemote
		}
	}
	return keys, isRemote
}

// A KeyRun is a series of application keys for one call of a script that also uses the job's own keys. Such a script
// can't access a remote key, so it has to be told whether the key exists. A run has either local or remote keys, never
// both.
type KeyRun struct {
	Local      []string // passed to the script as KEYS
	RemoteArgs []string // passed as ARGV: each key, followed by "1" if it exists and "0" if not
}

// KeyCount returns the number of keys in the run.
func (run KeyRun) KeyCount() int { return len(run.Local) + len(run.RemoteArgs)/2 }

// EachRun splits keys into runs, and calls visit for each in order, until visit returns an error.
func (r *Redis) EachRun(ctx context.Context, keys []string, visit func(KeyRun) error) error {
	if err := r.detectLayout(ctx); err != nil {
		return err
	}

	for len(keys) > 0 {
		run, err := r.prepareRun(ctx, keys)
		if err != nil {
			return err
		}
		if err := visit(run); err != nil {
			return err
		}
		keys = keys[run.KeyCount():]
	}
	return nil
}

// prepareRun returns a run of the leading keys. If they are remote, it checks whether they exist.
func (r *Redis) prepareRun(ctx context.Context, keys []string) (KeyRun, error) {
	keys, isRemote := r.firstRun(lists.Head(keys, MaxBulkKeys))
	if !isRemote {
		return KeyRun{Local: keys}, nil
	}

	replies, err := r.CommandEach(ctx, "EXISTS", keys)
	if err != nil {
		return KeyRun{}, err
	}
	var run KeyRun
	for i, reply := range replies {
		exists := strconv.FormatInt(script.Number(reply), 10)
		run.RemoteArgs = append(run.RemoteArgs, keys[i], exists)
	}
	return run, nil
}

// mapByLocality passes the inputs with local keys to mapLocal, and the rest to mapRemote. Each returns one
// result per input, and mapByLocality merges those in the original order.
func mapByLocality[In, Out any](
	r *Redis, inputs []In, keyOf func(In) string, mapLocal, mapRemote func([]In) ([]Out, error),
) ([]Out, error) {
	var local, remote []In
	for _, input := range inputs {
		if r.isRemote(keyOf(input)) {
			remote = append(remote, input)
		} else {
			local = append(local, input)
		}
	}

	localResults, err := mapLocal(local)
	if err != nil {
		return nil, err
	}
	if len(remote) == 0 {
		return localResults, nil
	}
	remoteResults, err := mapRemote(remote)
	if err != nil {
		return nil, err
	}

	merged := make([]Out, len(inputs))
	for i, input := range inputs {
		if r.isRemote(keyOf(input)) {
			merged[i] = remoteResults[0]
			remoteResults = remoteResults[1:]
		} else {
			merged[i] = localResults[0]
			localResults = localResults[1:]
		}
	}
	return merged, nil
}
