package route_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFormerNames(t *testing.T) {
	for _, tt := range []struct {
		name     string
		recorded map[string]string
		current  []string // name=hash, all for the table posts
		want     []string
	}{
		{name: "first run", current: []string{"posts=a"}, want: []string{""}},
		{name: "edited", recorded: map[string]string{"posts": "a"}, current: []string{"posts=b"}, want: []string{"posts"}},
		{name: "added before", recorded: map[string]string{"posts": "a"},
			current: []string{"posts:1=b", "posts:2=a"}, want: []string{"", "posts"}},
		{name: "edited and added", recorded: map[string]string{"posts": "a"},
			current: []string{"posts:1=b", "posts:2=c"}, want: []string{"posts", ""}},
		{name: "name taken by a new mapping", recorded: map[string]string{"posts:1": "a", "posts:2": "b"},
			current: []string{"posts:1=c", "posts:2=a", "posts:3=b"}, want: []string{"", "posts:1", "posts:2"}},
		{name: "removed", recorded: map[string]string{"posts:1": "a", "posts:2": "b"},
			current: []string{"posts=b"}, want: []string{"posts:2"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var routes route.Routes
			for _, text := range tt.current {
				name, hash, _ := strings.Cut(text, "=")
				routes = append(routes, &route.Route{Name: name, RowsHash: hash, Table: &dialect.Table{Name: "posts"}})
			}

			former := routes.FormerNames(tt.recorded)

			for i, r := range routes {
				assert.Equal(t, former[r], tt.want[i], r.Name)
			}
		})
	}
}
