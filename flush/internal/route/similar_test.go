package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestAdviceForASimilarKey(t *testing.T) {
	views := routesOf(t, "views:{id}")[0]
	for key, want := range map[string]string{
		":1:views:7":                       `write keys: ":1:views:{id}"`,
		"{shop}:views:7":                   `write keys: "{{shop}}:views:{id}"`,
		`"views:7"`:                        "differs only by its quotes",
		"\xac\xed\x00\x05t\x00\x07views:7": "StringRedisSerializer",
	} {
		assert.Contains(t, views.AdviseSimilar(key), want, key)
		assert.NotContains(t, views.AdviseSimilar(key), "views:7", "an ID can be a secret")
	}

	for _, key := range []string{"views:7", "reviews:7", "lockkeeper:views:7"} {
		assert.Equal(t, views.AdviseSimilar(key), "", key)
	}
}
