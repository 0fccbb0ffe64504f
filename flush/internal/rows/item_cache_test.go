package rows

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func TestItemCacheRecallsOnlyLatestValue(t *testing.T) {
	const written, parked = false, true
	var cache ItemCache
	one, two := &Item{Key: "ab", Name: "c", Value: "1"}, &Item{Key: "ab", Name: "c", Value: "2"}

	cache.Remember(one, written)
	assert.Equal(t, cache.Recall(one), WasWritten)
	assert.Equal(t, cache.Recall(&Item{Key: "a", Name: "bc", Value: "1"}), IsNew)

	// The second value may have been written without a response, so the first is new again.
	assert.Equal(t, cache.Recall(two), IsNew)
	assert.Equal(t, cache.Recall(one), IsNew)

	bucket, _ := cache.locate(one)
	*bucket = make([]uint64, maxBucketItems)
	cache.Remember(one, parked)
	assert.Equal(t, cache.Recall(one), WasParked)
	assert.Equal(t, len(*bucket), maxBucketItems, "a full bucket must not grow")

	cache.ForgetKey(one.Key)
	assert.Equal(t, cache.Recall(one), IsNew)

	for i := range 20_000 {
		it := &Item{Key: "k", Name: strconv.Itoa(i % 5000), Value: strconv.Itoa(i / 5000 % 2)}
		require.Equal(t, cache.Recall(it), IsNew, it)
		cache.Remember(it, written)
	}
}
