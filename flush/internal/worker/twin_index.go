package worker

import (
	"hash/maphash"
	"slices"
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

// A twinIndex groups the Redis keys of a mapping whose names differ only in what batch.FoldKey ignores, such as
// user:bob and user:Bob. It may list keys that no longer exist. It is safe for concurrent use.
//
// Nearly every key is alone in its group, so the first key of a group is stored only as a hash. Its name is stored if
// it is added again after the group has got a second key. If a name is missing nevertheless, the mapping does have
// twins, so the second load stores all names, and no third one is needed.
type twinIndex struct {
	route *route.Route
	seed  maphash.Seed

	mu     sync.Mutex
	hashed map[twinGroup]uint64
	named  map[twinGroup][]string
	loaded int // the number of groups after the last load

	namesAll bool // no more keys are stored as hashes
}

// A twinGroup is the hash of a key's folded placeholder values.
type twinGroup uint64

func newTwinIndex(r *route.Route) *twinIndex {
	return &twinIndex{
		route:  r,
		seed:   maphash.MakeSeed(),
		hashed: make(map[twinGroup]uint64),
		named:  make(map[twinGroup][]string),
	}
}

// groupOf returns the group of a Redis key, or false if it doesn't match the mapping.
func (x *twinIndex) groupOf(key string) (twinGroup, bool) {
	placeholders, ok := x.route.Match(key)
	var folded []byte
	for _, text := range placeholders {
		folded = append(folded, batch.FoldKey(text)...)
		folded = append(folded, 0)
	}
	return twinGroup(maphash.Bytes(x.seed, folded)), ok
}

// add adds the keys that match the mapping.
func (x *twinIndex) add(keys ...string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	for _, key := range keys {
		group, ok := x.groupOf(key)
		if !ok || slices.Contains(x.named[group], key) {
			continue
		}
		x.removeLocked(group, key)
		if _, hasFirst := x.hashed[group]; hasFirst || len(x.named[group]) > 0 || x.namesAll {
			x.named[group] = append(x.named[group], key)
		} else {
			x.hashed[group] = maphash.String(x.seed, key)
		}
	}
}

// remove removes a key, and returns the names of its twins. Call it after a load if hasUnnamedTwin is true.
func (x *twinIndex) remove(key string) (twins []string) {
	x.mu.Lock()
	defer x.mu.Unlock()
	group, _ := x.groupOf(key)
	x.removeLocked(group, key)
	delete(x.hashed, group) // a twin that the load didn't name is gone
	return slices.Clone(x.named[group])
}

func (x *twinIndex) removeLocked(group twinGroup, key string) {
	if x.hashed[group] == maphash.String(x.seed, key) {
		delete(x.hashed, group)
	}
	others := lists.Filter(x.named[group], func(name string) bool { return name != key })
	if len(others) == 0 {
		delete(x.named, group)
		return
	}
	x.named[group] = others
}

// hasUnnamedTwin reports whether a twin of key is stored only as a hash.
func (x *twinIndex) hasUnnamedTwin(key string) bool {
	x.mu.Lock()
	defer x.mu.Unlock()
	group, _ := x.groupOf(key)
	hash, ok := x.hashed[group]
	return ok && hash != maphash.String(x.seed, key)
}

// nameAll makes the index store every name from now on. A load must follow, to replace the hashes.
func (x *twinIndex) nameAll() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.namesAll = true
	x.hashed = nil
}

// finishLoad records that all of the mapping's keys have been added.
func (x *twinIndex) finishLoad() {
	x.mu.Lock()
	defer x.mu.Unlock()
	x.loaded = len(x.hashed) + len(x.named)
}

// isOvergrown reports whether the index should be rebuilt, because it may consist mostly of keys that disappeared
// without a delete.
func (x *twinIndex) isOvergrown() bool {
	const allowance = 100_000
	x.mu.Lock()
	defer x.mu.Unlock()
	return len(x.hashed)+len(x.named) > 2*x.loaded+allowance
}

// twinIndexes holds the indexes of a job's mappings. It is safe for concurrent use.
type twinIndexes struct {
	byRoute sync.Map // maps a *route.Route to its *twinIndex
}

// of returns a mapping's index, or nil if it hasn't needed one.
func (t *twinIndexes) of(r *route.Route) *twinIndex {
	stored, _ := t.byRoute.Load(r)
	index, _ := stored.(*twinIndex)
	return index
}

// addReported indexes a key as soon as change capture reports it, because the old name of a renamed key may be
// flushed before the new one.
func (t *twinIndexes) addReported(r *route.Route, key string) {
	for _, member := range r.Family {
		if index := t.of(member); index != nil {
			index.add(key)
		}
	}
}
