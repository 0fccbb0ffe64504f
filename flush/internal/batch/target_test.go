package batch_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/batch"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// These are equal in utf8mb4_general_ci or utf8mb4_0900_ai_ci:
// https://dev.mysql.com/doc/refman/8.4/en/charset-unicode-sets.html
func TestFoldKeyIgnoresCaseAndAccents(t *testing.T) {
	for a, b := range map[string]string{
		"José ": "jose", "Jose\u0301": "JOSE", "Straße": "strasse", "Nguyễn": "nguyen", "Łódź": "lodz",
		"Ян": "ян",
	} {
		assert.Equal(t, batch.FoldKey(a), batch.FoldKey(b), a, b)
	}

	assert.NotEqual(t, batch.FoldKey("張三"), batch.FoldKey("李四"))
	assert.NotEqual(t, batch.FoldKey("a×b"), batch.FoldKey("a÷b"))
}
