package rows

import (
	"math/rand/v2"
	"regexp"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

func mustParse(t *testing.T, text string) *Pattern {
	t.Helper()
	p, err := ParsePattern(text)
	require.NoError(t, err)
	return p
}

// TestStretchedParts compares the match with a lazy regular expression, and checks that a direct match comes first.
func TestStretchedParts(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for text, expression := range map[string]string{
		"{a*}:{b}":          `^(.+?):([^:]+)$`,
		"x{a*}::{b}:{c}x":   `^x(.+?)::([^:]+):([^:]+)x$`,
		"{a}:{b*}:{c}":      `^([^:]+):(.+?):([^:]+)$`,
		"{a*}_{b}:{c*}:{d}": `^(.+?)_([^:]+):(.+?):([^:]+)$`,
		"{a*}:{b}_{c*}":     `^(.+?):([^:_]+)_(.+)$`,
	} {
		p, oracle := mustParse(t, text), regexp.MustCompile(expression)
		for range 20_000 {
			name := make([]byte, random.IntN(14))
			for i := range name {
				name[i] = "xx::_"[random.IntN(5)]
			}
			want, isDirect := p.MatchDirectly(string(name))
			groups := oracle.FindStringSubmatch(string(name))
			if !isDirect && groups != nil {
				want = groups[1:]
			}
			got, fits := p.Match(string(name))
			if fits != (groups != nil) || (fits && !slices.Equal(got, want)) {
				t.Fatalf("%s on %q: %q, %v; want %q", text, name, got, fits, want)
			}
		}
	}
}

// TestHostileNames would take hours if a search went back.
func TestHostileNames(t *testing.T) {
	for text, name := range map[string]string{
		"{a*}:{b*}:{c*}:{d*}:{e}": strings.Repeat(":", 4<<20),
		"{a*}_{b}-{c}":            strings.Repeat("_", 4<<20) + "-:",
		"{a*}_{b}":                strings.Repeat("_", 4<<20) + ":",
	} {
		_, fits := mustParse(t, text).Match(name)
		assert.False(t, fits, text)
	}
}
