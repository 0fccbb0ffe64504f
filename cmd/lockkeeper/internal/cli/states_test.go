package cli

import (
	"encoding/json"
	"fmt"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/contract"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
	"github.com/lockkeeper/lockkeeper/internal/test/statetest"
)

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
			lines = append(lines, (&Report{Layout: terminal}).recap(example.States, "views")...)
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
