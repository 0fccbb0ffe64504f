package dialect

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// Statements quote names without escaping them, so a name must not be able to end its quotes or add a placeholder.
func TestNamesCannotContainSQLSyntax(t *testing.T) {
	for _, c := range "\"'`\\?$.;\x00\n" {
		name := "a" + string(c) + "b"
		assert.Error(t, CheckName("table", name), name)
	}
}

func TestEnumLabelsAreUnquoted(t *testing.T) {
	assert.SliceEqual(t, parseLabels(`enum('it''s','a,b')`), []string{"it's", "a,b"})
}
