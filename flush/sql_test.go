package flush

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
)

// SQL.Class converts the classes by their numbers.
func TestClassesHaveTheNumbersOfTheDialects(t *testing.T) {
	for public, own := range map[Class]dialect.Class{
		Transient: dialect.Transient, BadRow: dialect.BadRow, BadReference: dialect.BadReference, BadSchema: dialect.BadSchema, Unclear: dialect.Unclear,
	} {
		if Class(own) != public {
			t.Errorf("the class %d of package dialect would become %d", own, public)
		}
	}
}
