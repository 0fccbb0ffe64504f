package flush

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/dialect"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// SQL.Class converts the classes by their numbers.
func TestClassesHaveTheNumbersOfTheDialects(t *testing.T) {
	assert.Equal(t, Class(dialect.Transient), Transient)
	assert.Equal(t, Class(dialect.BadRow), BadRow)
	assert.Equal(t, Class(dialect.BadReference), BadReference)
	assert.Equal(t, Class(dialect.BadSchema), BadSchema)
	assert.Equal(t, Class(dialect.Unclear), Unclear)
}
