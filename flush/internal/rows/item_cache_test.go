package rows

import (
	"strconv"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestItemCache(t *testing.T) {
	var c ItemCache
	one, two := &Item{Key: "ab", Name: "c", Value: "1"}, &Item{Key: "ab", Name: "c", Value: "2"}
	c.Remember(one, false)
	if c.Recall(one) != WasWritten || c.Recall(&Item{Key: "a", Name: "bc", Value: "1"}) != IsNew {
		t.Error("it does not tell a written item from another one")
	}
	if c.Recall(two) != IsNew || c.Recall(one) != IsNew {
		t.Error("it misses a value that returns after a write without an answer")
	}
	bucket, _ := c.locate(one)
	*bucket = make([]uint64, maxBucketItems)
	c.Remember(one, true)
	if c.Recall(one) != WasParked || len(*bucket) != maxBucketItems {
		t.Errorf("a full bucket lacks the item, or has grown to %d", len(*bucket))
	}
	c.ForgetKey(one.Key)
	assert.Equal(t, c.Recall(one), IsNew, "it remembers the item of a key that was gone")
	for i := range 20_000 {
		it := &Item{Key: "k", Name: strconv.Itoa(i % 5000), Value: strconv.Itoa(i / 5000 % 2)}
		if c.Recall(it) != IsNew {
			t.Fatalf("it misses %+v", *it)
		}
		c.Remember(it, false)
	}
}
