package route_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// routesOf returns a route for each pattern of keys. The pattern is also its name.
func routesOf(t *testing.T, patterns ...string) (routes route.Routes) {
	t.Helper()
	for _, text := range patterns {
		pattern, err := rows.ParsePattern(text)
		require.NoError(t, err)
		mapper := &rows.Mapper{Keys: pattern}
		routes = append(routes, &route.Route{Name: text, OwnPrefix: "lockkeeper:", Mapper: mapper})
	}
	return routes
}

func TestKeyBelongsToFirstMatchingRoute(t *testing.T) {
	routes := routesOf(t, "user:{id}", "user:{id}:{day}", "{rest*}")
	routes[0].ChangedSet = "user:dirty"

	for key, want := range map[string]string{
		"user:7":                       "user:{id} 7",
		"user:7:monday":                "user:{id}:{day} 7 monday",
		"post:7":                       "{rest*} post:7",
		"user:dirty":                   "",
		"lockkeeper:report":            "",
		"{lockkeeper:report}:lk-fence": "",
	} {
		got := ""
		if r, parts := routes.Match(key); r != nil {
			got = r.Name + " " + strings.Join(parts, " ")
		}
		assert.Equal(t, got, want, key)
	}
}
