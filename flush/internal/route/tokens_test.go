package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestUnmatchedExampleHidesTokens(t *testing.T) {
	for _, tt := range []struct{ name, pattern, key, want string }{
		{name: "short ID", pattern: "user:{id}", key: "user:7:likes", want: "user:7:likes"},
		{name: "long word", pattern: "user:{id}", key: "user:7:notification_settings", want: "user:7:notification_settings"},
		{name: "UUID", pattern: "s:{id}", key: "s:51355f03-7a1c-4d0e-9b6a-0c2f4e8d1a77:csrf", want: "s:*:csrf"},
		{name: "no digits", pattern: "s:{id}", key: "s:data:qLwXbnRtzKePaVmd", want: "s:data:*"},
		{name: "long prefix", pattern: "Shop2_Production_s_{id}", key: "Shop2_Production_s_0123456789abcdef:x", want: "Shop2_Production_s_*:x"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			routes := routesOf(t, tt.pattern)
			unmatched := route.NewUnmatchedKeys(routes, routes)

			unmatched.Add(tt.key)

			assert.Equal(t, unmatched.Of(routes[0]).Example, tt.want)
		})
	}
}
