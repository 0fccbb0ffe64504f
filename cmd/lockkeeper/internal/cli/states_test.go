package cli

import (
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestRecapListsOrCountsEveryProblem(t *testing.T) {
	states := []monitor.State{
		{Name: "RUN FAILED", Text: "a", Do: "fix it"},
		{Name: "RUN FAILED", Text: "b", Do: "fix it"},
		{Name: "JOB IS LATE", Text: "b", IsImplied: true},
		{Name: "RUN FAILED", Text: "c: an error that is too long"},
		{Name: "JOB PAUSED", Text: "d"},
	}
	for _, tt := range []struct {
		name   string
		height int
		want   string
	}{
		{name: "all", height: 24, want: "RUN FAILED: b|RUN FAILED: c: an error tha...|JOB PAUSED: d"},
		{name: "some", height: 6, want: "RUN FAILED: b|and 2 more problems; see above"},
		{name: "only the count", height: 2, want: "and 3 more problems; see above"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			lines := Layout{Width: 30, Height: tt.height}.recap(states, "nightly")

			assert.Equal(t, strings.Join(lines, "|"), "RUN FAILED: a. Fix it|"+tt.want)
		})
	}
}
