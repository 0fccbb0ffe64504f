package web

import (
	"strings"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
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
		"zero is drawn":     {[]monitor.Sample{zero(1), zero(0)}, "M7 100.0L7 100.0L8 100.0", "peak 0", "0"},
		"gap in the middle": {[]monitor.Sample{zero(2), missing(1), zero(0)}, "M6 100.0L6 100.0M8 100.0L8 100.0", "peak 0", "0"},
		"unknown now":       {[]monitor.Sample{zero(1), missing(0)}, "M7 100.0L7 100.0", "peak 0", "unknown"},
		"no recent sample":  {[]monitor.Sample{zero(4)}, "M4 100.0L4 100.0", "peak 0", "unknown"},
		"never known":       {[]monitor.Sample{missing(0)}, "", "no data", "unknown"},
	} {
		for _, p := range plotsOf(tt.samples, now) {
			if !strings.Contains(string(p.SVG), `class="line" d="`+tt.line+`"`) {
				t.Errorf("%s: got %s, want the line %q", name, p.SVG, tt.line)
			}
			if !strings.HasPrefix(p.Summary, tt.summary) || !strings.HasPrefix(p.Now, tt.now) {
				t.Errorf("%s: %s is labeled %q and %q, want %q and %q", name, p.Title, p.Summary, p.Now, tt.summary, tt.now)
			}
		}
	}
}
