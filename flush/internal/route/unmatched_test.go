package route_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/route"
)

func TestUnmatchedKeyCountsForTheLongestBeginning(t *testing.T) {
	all := routesOf(t, "user:{id}", "user:stats:{id}")
	unmatched := route.NewUnmatchedKeys(all, all)
	for _, key := range []string{"user:2:old", "user:1:old", "user:stats:1:old", "post:1"} {
		unmatched.Add(key)
	}
	for i, want := range []route.Unmatched{{Keys: 2, Example: "user:1:old"}, {Keys: 1, Example: "user:stats:1:old"}} {
		if got := unmatched.Of(all[i]); got != want {
			t.Errorf("%s has %+v, want %+v", all[i].Name, got, want)
		}
	}
}
