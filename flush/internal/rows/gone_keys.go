package rows

import (
	"sync"

	"github.com/lockkeeper/lockkeeper/flush/internal/lists"
)

// maxGoneKeys limits GoneKeys to about 8 MB. An ItemCache can't reliably remember more keys either.
const maxGoneKeys = 1_000_000

// GoneKeys queues the Redis keys that have disappeared, until the goroutine that owns an [ItemCache] can evict their
// items. If it overflows, every key counts as gone, which only repeats writes. It is safe for concurrent use.
type GoneKeys struct {
	mu         sync.Mutex
	hashes     []uint64
	overflowed bool
}

// Add queues keys.
func (g *GoneKeys) Add(keys []string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if len(g.hashes)+len(keys) > maxGoneKeys {
		g.overflowed = true
		return
	}
	for _, key := range keys {
		g.hashes = append(g.hashes, hashKey(key))
	}
}

// EvictFrom invalidates the items of the queued keys. The keys in inFlight stay queued, because the cache will remember
// their items again when their batch is acknowledged.
func (g *GoneKeys) EvictFrom(cache *ItemCache, inFlight []string) {
	g.mu.Lock()
	defer g.mu.Unlock()

	if g.overflowed {
		*cache = ItemCache{}
		g.overflowed = false
		g.hashes = lists.Map(inFlight, hashKey)
		return
	}
	if len(g.hashes) == 0 {
		return
	}

	isInFlight := make(map[uint64]bool, len(inFlight))
	for _, key := range inFlight {
		isInFlight[hashKey(key)] = true
	}
	var remaining []uint64
	for _, hash := range g.hashes {
		if isInFlight[hash] {
			remaining = append(remaining, hash)
			continue
		}
		cache.salts.remove(hash)
	}
	g.hashes = remaining
}
