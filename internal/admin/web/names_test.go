package web

import "testing"

func TestLinksEscapeNames(t *testing.T) {
	for name, want := range map[string]string{
		"a?b#c%d": "locks/a%3Fb%23c%25d",
		"a/b&c":   "locks/-?name=a%2Fb%26c",
		`a\b`:     "locks/-?name=a%5Cb",
		"..":      "locks/-?name=..",
	} {
		if got := newTarget("locks/{name}", name).String(); got != want {
			t.Errorf("the link to %q is %s, want %s", name, got, want)
		}
	}
}
