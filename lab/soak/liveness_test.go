package main

import (
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/lab/rig"
)

func TestBusyHostExcusesTimingButNotSafety(t *testing.T) {
	for _, tt := range []struct {
		name        string
		stallMillis int64
		wantBusy    bool
	}{
		{name: "short stall", stallMillis: 200},
		{name: "long stall", stallMillis: 8000, wantBusy: true},
	} {
		t.Run(tt.name, func(t *testing.T) {
			h := newScenario().faultFree(0, 20_000).stall(5000, 5000+tt.stallMillis).
				hold("w1", 1, 5000, 5200, 100).hold("w2", 1, 5100, 5300, 101).
				emit(10_000, "generator", 0, event{What: tallied, Text: onGoRedis, Tally: &rig.Tally{Calls: 100}}).history()

			found := h.judge()
			var out strings.Builder
			sum := newSummary()
			sum.add(h, len(found))
			sum.print(&out)

			assert.True(t, slices.ContainsFunc(found, reportedBy("O1 mutual exclusion")), "safety violation", found)
			reportsTiming := slices.ContainsFunc(found, reportedBy("clients recover under load"))
			assert.Equal(t, reportsTiming, !tt.wantBusy, "timing violation", found)
			assert.Equal(t, strings.Contains(out.String(), "too busy in 1 of 1"), tt.wantBusy, out.String())
		})
	}
}
