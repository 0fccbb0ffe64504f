package web

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestPlotsLeaveGapsForUnknownValues(t *testing.T) {
	t.Parallel()
	now := time.Now()
	missing := func(pointsAgo int) monitor.Sample {
		return monitor.Sample{At: now.Add(-time.Duration(pointsAgo) * plotResolution)}
	}
	zero := func(pointsAgo int) monitor.Sample {
		return monitor.Sample{At: missing(pointsAgo).At, OldestKnown: true, OutKnown: true}
	}
	for name, tt := range map[string]struct {
		samples            []monitor.Sample
		line, summary, now string
	}{
		"zero is drawn": {
			samples: []monitor.Sample{zero(1), zero(0)}, line: "M7 100.0L7 100.0L8 100.0", summary: "peak 0", now: "0",
		},
		"gap in the middle": {
			samples: []monitor.Sample{zero(2), missing(1), zero(0)},
			line:    "M6 100.0L6 100.0M8 100.0L8 100.0", summary: "peak 0", now: "0",
		},
		"unknown now": {
			samples: []monitor.Sample{zero(1), missing(0)}, line: "M7 100.0L7 100.0", summary: "peak 0", now: "unknown",
		},
		"no recent sample": {samples: []monitor.Sample{zero(4)}, line: "M4 100.0L4 100.0", summary: "peak 0", now: "unknown"},
		"never known":      {samples: []monitor.Sample{missing(0)}, summary: "no data", now: "unknown"},
	} {
		t.Run(name, func(t *testing.T) {
			for _, p := range plotsOf(tt.samples, now) {
				assert.Contains(t, string(p.SVG), `class="line" d="`+tt.line+`"`)
				assert.True(t, strings.HasPrefix(p.Summary, tt.summary), p.Title, p.Summary, "want prefix", tt.summary)
				assert.True(t, strings.HasPrefix(p.Now, tt.now), p.Title, p.Now, "want prefix", tt.now)
			}
		})
	}
}
