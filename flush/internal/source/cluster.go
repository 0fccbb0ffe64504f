package source

import (
	"cmp"
	"context"
	"slices"
	"strconv"
	"strings"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/script"
)

// KeyOutsideSlot returns a key that matches the pattern and is in another slot than ownKey, or "" if there is none.
func KeyOutsideSlot(p *rows.Pattern, ownKey string) string {
	for _, part := range []string{"1", "2", "3"} { // one may be in the slot by chance
		if key := p.Key(slices.Repeat([]string{part}, len(p.Parts))); script.Slot(key) != script.Slot(ownKey) {
			return key
		}
	}
	return ""
}

// KeyInSlot returns the name of a key of the job in the given slot. It begins with a tag such as {lockkeeper:4711},
// with the smallest number that leads to the slot. The rights of a lock client cover keys with such a tag.
func (r *Redis) KeyInSlot(slot uint16, suffix string) string {
	prefix := strings.ReplaceAll(strings.ReplaceAll(r.job.Prefix, "{", ""), "}", "")
	tag := func(n int32) string { return "{" + prefix + strconv.Itoa(int(n)) + "}" }
	r.tagsOnce.Do(func() {
		r.tagNumbers = make([]int32, script.Slots)
		for n, found := int32(1), 0; found < script.Slots; n++ {
			if slot := script.Slot(tag(n)); r.tagNumbers[slot] == 0 {
				r.tagNumbers[slot] = n
				found++
			}
		}
	})
	return tag(r.tagNumbers[slot]) + ":flush:" + r.job.Name + ":" + suffix
}

// HasRemoteKeys reports whether a mapping can have remote keys.
func (r *Redis) HasRemoteKeys(ctx context.Context) (bool, error) {
	err := r.detectLayout(ctx)
	return err == nil && r.layout.Load() == layoutCluster && r.job.OutsideKey != "", err
}

func (r *Redis) isRemote(key string) bool {
	return r.layout.Load() == layoutCluster && script.Slot(key) != r.ownSlot
}

// OwnSlot stands for the slot of the job's own keys, and on one server for all keys.
const OwnSlot = -1

// SlotOf returns the slot of a remote key that was found or read, or OwnSlot.
func (r *Redis) SlotOf(key string) int {
	if r.isRemote(key) {
		return int(script.Slot(key))
	}
	return OwnSlot
}

// RemoteSlots returns the slots of the remote ones among keys that were read, each slot once.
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

// firstRun returns as many of the first keys as are all remote, or all not remote.
func (r *Redis) firstRun(keys []string) (run []string, remote bool) {
	remote = r.isRemote(keys[0])
	if n := slices.IndexFunc(keys, func(key string) bool { return r.isRemote(key) != remote }); n >= 0 {
		keys = keys[:n]
	}
	return keys, remote
}

// EachRun splits keys for a script that also uses the job's own keys, and calls f for each part in turn. Either the
// script can use the keys, and they are in local. Or they are remote, and each is followed by "1" if it exists, or "0".
func (r *Redis) EachRun(ctx context.Context, keys []string, f func(local, remote []string) error) error {
	err := r.detectLayout(ctx)
	for err == nil && len(keys) > 0 {
		run, isRemote := r.firstRun(keys[:min(len(keys), MaxBulkKeys)])
		keys = keys[len(run):]
		if !isRemote {
			err = f(run, nil)
			continue
		}
		replies, askErr := r.CommandEach(ctx, "EXISTS", run)
		if askErr != nil {
			return askErr
		}
		var remote []string
		for i, reply := range replies {
			remote = append(remote, run[i], strconv.FormatInt(script.Number(reply), 10))
		}
		err = f(nil, remote)
	}
	return err
}

// MaxInFlight is how many remote keys are requested at the same time without a pipeline.
const MaxInFlight = 32

// AskEach sends a request for each key, and returns the answers in the same order.
func AskEach[K, T any](keys []K, ask func(key K) (T, error)) ([]T, error) {
	answers, errs := make([]T, len(keys)), make([]error, len(keys))
	for first := 0; first < len(keys); first += MaxInFlight {
		var requests sync.WaitGroup
		last := min(first+MaxInFlight, len(keys))
		for i := first; i < last; i++ {
			requests.Go(func() { answers[i], errs[i] = ask(keys[i]) })
		}
		requests.Wait()
		if err := cmp.Or(errs[first:last]...); err != nil {
			return nil, err
		}
	}
	return answers, nil
}

// askBySlot calls askLocal for the items whose keys are not remote, and askRemote for the others. Both return an
// answer for each item, and so does askBySlot.
func askBySlot[K, T any](r *Redis, items []K, keyOf func(K) string, askLocal, askRemote func(items []K) ([]T, error)) ([]T, error) {
	var local, remote []K
	for _, item := range items {
		if r.isRemote(keyOf(item)) {
			remote = append(remote, item)
		} else {
			local = append(local, item)
		}
	}
	ofLocal, err := askLocal(local)
	if err != nil || remote == nil {
		return ofLocal, err
	}
	ofRemote, err := askRemote(remote)
	if err != nil {
		return nil, err
	}
	answers := make([]T, len(items))
	for i, item := range items {
		if r.isRemote(keyOf(item)) {
			answers[i], ofRemote = ofRemote[0], ofRemote[1:]
		} else {
			answers[i], ofLocal = ofLocal[0], ofLocal[1:]
		}
	}
	return answers, nil
}
