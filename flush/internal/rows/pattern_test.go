package rows

import (
	"math/rand/v2"
	"regexp"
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

// A lazy regular expression is the oracle, except that a direct match takes precedence.
func TestWildcardPartsMatchLazily(t *testing.T) {
	random := rand.New(rand.NewPCG(1, 2))
	for text, expression := range map[string]string{
		"{a*}:{b}":          `^(.+?):([^:]+)$`,
		"x{a*}::{b}:{c}x":   `^x(.+?)::([^:]+):([^:]+)x$`,
		"{a}:{b*}:{c}":      `^([^:]+):(.+?):([^:]+)$`,
		"{a*}_{b}:{c*}:{d}": `^(.+?)_([^:]+):(.+?):([^:]+)$`,
		"{a*}:{b}_{c*}":     `^(.+?):([^:_]+)_(.+)$`,
	} {
		t.Run(text, func(t *testing.T) {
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

				got, matches := p.Match(string(name))
				require.Equal(t, matches, groups != nil, string(name))
				if matches {
					require.SliceEqual(t, got, want, string(name))
				}
			}
		})
	}
}

// With backtracking, these inputs would take hours.
func TestMatchDoesNotBacktrack(t *testing.T) {
	for text, name := range map[string]string{
		"{a*}:{b*}:{c*}:{d*}:{e}": strings.Repeat(":", 4<<20),
		"{a*}_{b}-{c}":            strings.Repeat("_", 4<<20) + "-:",
		"{a*}_{b}":                strings.Repeat("_", 4<<20) + ":",
	} {
		_, matches := mustParse(t, text).Match(name)
		assert.False(t, matches, text)
	}
}
