package route_test

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/flush/internal/route"
	"github.com/lockkeeper/lockkeeper/flush/internal/rows"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFormerNames(t *testing.T) {
	for _, tt := range []struct {
		name     string
		recorded map[string]string
		patterns map[string]string
		current  []string // name=hash, all for the table posts; the hash is also the key pattern
		want     []string
	}{
		{name: "first run", current: []string{"posts=a"}, want: []string{""}},
		{name: "edited", recorded: map[string]string{"posts": "a"}, current: []string{"posts=b"}, want: []string{"posts"}},
		{name: "added before", recorded: map[string]string{"posts": "a"},
			current: []string{"posts:1=b", "posts:2=a"}, want: []string{"", "posts"}},
		{name: "edited and added", recorded: map[string]string{"posts": "a"},
			current: []string{"posts:1=b", "posts:2=c"}, want: []string{"", ""}},
		{name: "edited and added, with a known pattern", recorded: map[string]string{"posts": "a"}, patterns: map[string]string{"posts": "c"},
			current: []string{"posts:1=b", "posts:2=c"}, want: []string{"", "posts"}},
		{name: "name taken by a new mapping", recorded: map[string]string{"posts:1": "a", "posts:2": "b"},
			current: []string{"posts:1=c", "posts:2=a", "posts:3=b"}, want: []string{"", "posts:1", "posts:2"}},
		{name: "removed", recorded: map[string]string{"posts:1": "a", "posts:2": "b"},
			current: []string{"posts=b"}, want: []string{"posts:2"}},
	} {
		t.Run(tt.name, func(t *testing.T) {
			var routes route.Routes
			for _, text := range tt.current {
				name, hash, _ := strings.Cut(text, "=")
				mapper := &rows.Mapper{}
				mapper.Keys = &rows.Pattern{Text: hash}
				routes = append(routes, &route.Route{Name: name, RowsHash: hash, Mapper: mapper, Table: &dialect.Table{Name: "posts"}})
			}

			former := routes.FormerNames(tt.recorded, tt.patterns)

			for i, r := range routes {
				assert.Equal(t, former[r], tt.want[i], r.Name)
			}
		})
	}
}
