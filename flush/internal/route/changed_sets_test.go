package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestDirtySetMemberExpandsToKeys(t *testing.T) {
	routes := routesOf(t, "app:user:{id}", "app:user:{id}:bio", "app:post:{id}")
	routes[0].ChangedSet, routes[1].ChangedSet = "dirty", "dirty"

	for member, want := range map[string][]string{
		"7":              {"app:user:7", "app:user:7:bio"},
		`"7"`:            {"app:user:7", "app:user:7:bio"},
		"app:user:7:bio": {"app:user:7:bio"},
		"user:7":         {"app:user:7"},
		"app:post:7":     nil,
	} {
		assert.SliceEqual(t, routes.KeysOfMember("dirty", member), want, member)
	}
}
