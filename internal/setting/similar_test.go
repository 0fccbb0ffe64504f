package setting

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestSimilar(t *testing.T) {
	known := []string{"keys", "table", "columns", "job"}
	for word, want := range map[string]string{
		"collumns": "columns", "Table": "table", "tabel": "table", "key": "keys", "jobs": "job",
		"": "", "x": "", "abc": "", "database": "", "ob": "job", "jbo": "job", "kyes": "keys",
	} {
		assert.Equal(t, Similar(word, known), want, word)
	}
}
