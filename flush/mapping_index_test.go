package flush_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush"
)

func TestCheckMappingsFindsEveryCoveredPattern(t *testing.T) {
	t.Parallel()
	patterns := []string{
		"a", "a:1", "a:1:b", "a:{{}}", "{id}", "{id*}", "a:{id}", "a:{n}", "a:{id*}", "a:{id}:b", "{a}:{b}", "a:{",
	}
	for _, first := range patterns {
		for _, second := range patterns {
			mappings := []flush.Mapping{{Keys: first, Table: "first"}, {Keys: second, Table: "second"}}
			err := flush.CheckMappings(mappings)
			if want := mappings[0].Covers(&mappings[1]); (err != nil) != want {
				t.Errorf("%q before %q: got %v, want a conflict: %t", first, second, err, want)
			}
		}
	}
}
