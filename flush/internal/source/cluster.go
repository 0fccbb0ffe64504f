package source

import (
	"context"
	"slices"
	"strconv"

	"github.com/lockkeeper/lockkeeper/internal/script"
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

// firstRun returns the longest prefix of keys that is either all remote or all local.
func (r *Redis) firstRun(keys []string) (run []string, remote bool) {
	remote = r.isRemote(keys[0])
	if n := slices.IndexFunc(keys, func(key string) bool { return r.isRemote(key) != remote }); n >= 0 {
		keys = keys[:n]
	}
	return keys, remote
}

// EachRun prepares keys for a script that also uses the job's own keys. It splits them into runs of consecutive local or
// remote keys, and calls f for each run. The script can't access remote keys, so EachRun checks whether they exist, and
// follows each name with "1" or "0":
//
//	f([]string{"a", "b"}, nil)            // local keys
//	f(nil, []string{"c", "1", "d", "0"})  // remote keys: c exists, d doesn't
func (r *Redis) EachRun(ctx context.Context, keys []string, f func(local, remote []string) error) error {
	if err := r.detectLayout(ctx); err != nil {
		return err
	}
	for len(keys) > 0 {
		run, isRemote := r.firstRun(keys[:min(len(keys), MaxBulkKeys)])
		keys = keys[len(run):]
		if !isRemote {
			if err := f(run, nil); err != nil {
				return err
			}
			continue
		}
		replies, err := r.CommandEach(ctx, "EXISTS", run)
		if err != nil {
			return err
		}
		var remote []string
		for i, reply := range replies {
			remote = append(remote, run[i], strconv.FormatInt(script.Number(reply), 10))
		}
		if err := f(nil, remote); err != nil {
			return err
		}
	}
	return nil
}

// askBySlot passes items with local keys to askLocal and the rest to askRemote. Each returns one result per item, and
// askBySlot merges them in the original order.
func askBySlot[K, T any](r *Redis, items []K, keyOf func(K) string, askLocal, askRemote func(items []K) ([]T, error)) ([]T, error) {
	var local, remote []K
	for _, item := range items {
		if r.isRemote(keyOf(item)) {
			remote = append(remote, item)
		} else {
			local = append(local, item)
		}
	}
	localAnswers, err := askLocal(local)
	if err != nil {
		return nil, err
	}
	if len(remote) == 0 {
		return localAnswers, nil
	}
	remoteAnswers, err := askRemote(remote)
	if err != nil {
		return nil, err
	}
	answers := make([]T, len(items))
	for i, item := range items {
		if r.isRemote(keyOf(item)) {
			answers[i] = remoteAnswers[0]
			remoteAnswers = remoteAnswers[1:]
		} else {
			answers[i] = localAnswers[0]
			localAnswers = localAnswers[1:]
		}
	}
	return answers, nil
}
