package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func addExceptions(t *testing.T, r *route.Route, patterns ...string) {
	t.Helper()
	for _, text := range patterns {
		pattern, err := rows.ParsePattern(text)
		require.NoError(t, err)
		r.Except = append(r.Except, pattern)
	}
}

func TestExceptedKeySkipsItsRoute(t *testing.T) {
	routes := routesOf(t, "uv:{day}", "uv:total", "hits:{who*}:{day}")
	addExceptions(t, routes[0], "uv:total", "uv:tmp{x*}")
	addExceptions(t, routes[2], "hits:{who*}:sum-{n}")

	for _, tt := range []struct {
		name, key, owner string
		isExcepted       bool
	}{
		{name: "longer than an excepted name", key: "uv:totals", owner: "uv:{day}"},
		{name: "later mapping", key: "uv:total", owner: "uv:total"},
		{name: "pattern", key: "uv:tmp-1", isExcepted: true},
		{name: "outside the mapping's pattern", key: "uv:tmp:1", isExcepted: true},
		{name: "stretched match", key: "hits:a:b:sum-1", isExcepted: true},
		{name: "unmatched", key: "uv:a:b"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			owner := ""
			if r, _ := routes.Match(tt.key); r != nil {
				owner = r.Name
			}

			assert.Equal(t, owner, tt.owner)
			assert.Equal(t, routes.IsExcepted(tt.key), tt.isExcepted)
		})
	}
}

func TestDirtySetMemberResolvesToExceptedKey(t *testing.T) {
	routes := routesOf(t, "app:pv:{day}", "{id}:views", "{id}:likes")
	routes[0].ChangedSet = "days"
	routes[1].ChangedSet = "ids"
	routes[2].ChangedSet = "ids"
	addExceptions(t, routes[0], "app:pv:total", "app:pv:tmp:{x}")
	addExceptions(t, routes[1], "tmp{x*}")

	for _, tt := range []struct {
		name, set, member string
		want              []string
	}{
		{name: "ID", set: "days", member: "total", want: []string{"app:pv:total"}},
		{name: "complete key", set: "days", member: "app:pv:total", want: []string{"app:pv:total"}},
		{name: "no client prefix", set: "days", member: "pv:total", want: []string{"app:pv:total"}},
		{name: "outside the pattern", set: "days", member: "app:pv:tmp:1", want: []string{"app:pv:tmp:1"}},
		{name: "ID that another mapping needs", set: "ids", member: "tmp1", want: []string{"tmp1:views", "tmp1:likes"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.SliceEqual(t, routes.KeysOfMember(tt.set, tt.member), tt.want)
		})
	}
}
