package cli

import (
	"cmp"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFitWrapsOnlyForTerminal(t *testing.T) {
	for _, tt := range []struct{ name, line, want string }{
		{name: "prose", line: "  pending changes stay in Redis for now", want: "  pending changes stay in Redis|  for now"},
		{name: "field", line: "note  pending changes stay in Redis", want: "note  pending changes stay in|      Redis"},
		{name: "code", line: "    SELECT name, score FROM player_profiles"},
		{name: "indented command", line: "  lockkeeper flush run -f players.yaml"},
		{name: "table row", line: "a  see lockkeeper ls  b"},
		{name: "mention", line: "run lockkeeper as root"},
		{name: "subject of an error", line: "lockkeeper: lockkeeper ls failed"},
		{name: "help reference", line: "no; see lockkeeper --help"},
		{name: "sentence resumes", line: "run lockkeeper ls and wait", want: "run:|  lockkeeper ls|and wait"},
		{name: "parentheses", line: "ok (to list: lockkeeper ls)", want: "ok; to list:|  lockkeeper ls"},
		{name: "comment", line: "fix: lockkeeper ls # in Go: List", want: "fix:|  lockkeeper ls|  # in Go: List"},
		{name: "Go", line: "fix: engine.Run(ctx, locks)", want: "fix:|  engine.Run(ctx, locks)"},
		{name: "SQL", line: "fix: GRANT SELECT, INSERT ON t TO app", want: "fix:|  GRANT SELECT, INSERT ON t TO app"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, strings.Join(Layout{Width: 32}.Fit(tt.line), "|"), cmp.Or(tt.want, tt.line))
			assert.SliceEqual(t, Layout{}.Fit(tt.line), []string{tt.line})
		})
	}
}

func TestDrawWrappedCountsTheRowsOfLongCommands(t *testing.T) {
	var out strings.Builder
	screen := Screen{Out: &out, Size: func() (int, int) { return 40, 5 }}
	const command = "  lockkeeper flush run -f players.yaml --redis redis://cache"

	screen.DrawWrapped([]string{command, "a", "b", "c"})
	screen.erase()

	assert.Contains(t, out.String(), command+"\n")
	assert.Contains(t, out.String(), "(2 more lines;")
	assert.Contains(t, out.String(), "\x1b[4A")
}
