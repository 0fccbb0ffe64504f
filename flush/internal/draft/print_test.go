package draft

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestScalarQuotesYAMLSyntax(t *testing.T) {
	for text, want := range map[string]string{
		"views": "views", "Null": `"Null"`, "a: b # c": `"a: b # c"`, "a\"\\\n": `"a\"\\\n"`,
	} {
		assert.Equal(t, scalar(text), want, text)
	}
}
