package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestUnmatchedKeyCountsForLongestPrefix(t *testing.T) {
	routes := routesOf(t, "user:{id}", "user:stats:{id}")
	unmatched := route.NewUnmatchedKeys(routes, routes)
	for _, key := range []string{"user:2:old", "user:1:old", "user:stats:1:old", "post:1"} {
		unmatched.Add(key)
	}

	assert.Equal(t, unmatched.Of(routes[0]), route.Unmatched{Keys: 2, Example: "user:1:old"})
	assert.Equal(t, unmatched.Of(routes[1]), route.Unmatched{Keys: 1, Example: "user:stats:1:old"})
}
