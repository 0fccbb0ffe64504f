package rows

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestGoneKeysEvictsItemsOnceTheirBatchIsAcknowledged(t *testing.T) {
	for name, tt := range map[string]struct {
		backlog      int
		wantSurvivor Memory
	}{
		"within the limit": {backlog: 0, wantSurvivor: WasWritten},
		"after overflow":   {backlog: maxGoneKeys, wantSurvivor: IsNew},
	} {
		t.Run(name, func(t *testing.T) {
			const written = false
			idle, inFlight, survivor := &Item{Key: "idle"}, &Item{Key: "in flight"}, &Item{Key: "survivor"}
			var cache ItemCache
			cache.Remember(idle, written)
			cache.Remember(survivor, written)
			var gone GoneKeys
			gone.Add(make([]string, tt.backlog))

			gone.Add([]string{idle.Key, inFlight.Key})
			assert.LessOrEqual(t, len(gone.hashes), maxGoneKeys)
			gone.EvictFrom(&cache, []string{inFlight.Key})
			assert.Equal(t, cache.Recall(idle), IsNew)
			assert.Equal(t, cache.Recall(survivor), tt.wantSurvivor)

			cache.Remember(inFlight, written)
			cache.Remember(idle, written)
			gone.EvictFrom(&cache, nil)
			assert.Equal(t, cache.Recall(inFlight), IsNew)
			assert.Equal(t, cache.Recall(idle), WasWritten, "a key is evicted only once")
		})
	}
}
