package dialect

import (
	"slices"
	"testing"
)

// Statements quote names without escaping them, so a name must not be able to end its quotes or add a placeholder.
func TestNamesCannotContainSQLSyntax(t *testing.T) {
	for _, c := range "\"'`\\?$.;\x00\n" {
		if name := "a" + string(c) + "b"; CheckName("table", name) == nil {
			t.Errorf("%q was accepted", name)
		}
	}
}

func TestEnumLabelsAreUnquoted(t *testing.T) {
	if got, want := parseLabels(`enum('it''s','a,b')`), []string{"it's", "a,b"}; !slices.Equal(got, want) {
		t.Errorf("got %q, want %q", got, want)
	}
}
