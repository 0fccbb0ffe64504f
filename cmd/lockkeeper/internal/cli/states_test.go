package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/admin/monitor"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/statetest"
)

func TestRecapListsOrCountsEveryProblem(t *testing.T) {
	states := []monitor.State{
		{Name: "RUN FAILED", Text: "a", Do: monitor.Fix{Advice: "fix it"}},
		{Name: "RUN FAILED", Text: "b", Do: monitor.Fix{Advice: "fix it"}},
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

// Scripts read the JSON and the piped text.
func TestStatesMatchGoldenFiles(t *testing.T) {
	terminal := Layout{Width: 80, Height: 24}
	var encoded, piped, screen strings.Builder
	for _, example := range statetest.Examples() {
		states, err := json.Marshal(example.States)
		require.NoError(t, err)

		lines := terminal.Fit(terminal.States(example.States)...)
		if example.States[0].IsHalt {
			lines = append(lines, "-- recap")
			lines = append(lines, terminal.recap(example.States, "views")...)
		}

		const section = "== %s\n%s\n"
		fmt.Fprintf(&encoded, section, example.Name, states)
		fmt.Fprintf(&piped, section, example.Name, strings.Join(Layout{}.States(example.States), "\n"))
		fmt.Fprintf(&screen, section, example.Name, strings.Join(lines, "\n"))
	}

	contract.Golden(t, "states-json.txt", encoded.String())
	contract.Golden(t, "states-piped.txt", piped.String())
	contract.Golden(t, "states-screen.txt", screen.String())
}
