package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/lab/rig"
)

func TestBusyHostExcusesTimingButNotSafety(t *testing.T) {
	for stallMillis, isBusy := range map[int64]bool{200: false, 8000: true} {
		h := newStory().parent(0, quiet, parentName, 20_000, "").stalls(5000, 5000+stallMillis).
			has("w1", 1, 5000, 5200, 100).has("w2", 1, 5100, 5300, 101).
			says(10_000, "crowd", 0, event{What: tallied, Text: onGoRedis, Tally: &rig.Tally{Calls: 100}}).history()
		found := h.judge()
		reports := func(oracle string) bool {
			return slices.ContainsFunc(found, func(v violation) bool { return v.oracle == oracle })
		}
		if !reports("O1 no two holders") || reports("a crowd recovers") == isBusy {
			t.Errorf("violations after a stall of %d ms: %v", stallMillis, found)
		}
		var out strings.Builder
		sum := newSummary()
		sum.add(h, len(found))
		sum.print(&out)
		if strings.Contains(out.String(), "too busy in 1 of 1") != isBusy {
			t.Errorf("summary after a stall of %d ms:\n%s", stallMillis, &out)
		}
	}
}
