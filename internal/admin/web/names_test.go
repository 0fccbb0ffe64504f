package web

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLinksEscapeNames(t *testing.T) {
	for name, want := range map[string]string{
		"a?b#c%d": "locks/a%3Fb%23c%25d",
		"a/b&c":   "locks/-?name=a%2Fb%26c",
		`a\b`:     "locks/-?name=a%5Cb",
		"..":      "locks/-?name=..",
	} {
		assert.Equal(t, newTarget("locks/{name}", name).String(), want, name)
	}
}
