package setting

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestSimilarSuggestsOnlyCloseMatches(t *testing.T) {
	known := []string{"keys", "table", "columns", "job"}
	for word, want := range map[string]string{
		"Table":    "table",                  // different case
		"collumns": "columns", "jobs": "job", // extra letter
		"key": "keys", "ob": "job", // missing letter
		"tabel": "table", "jbo": "job", "kyes": "keys", // swapped letters
		"": "", "x": "", "abc": "", "database": "", // no match
	} {
		t.Run(word, func(t *testing.T) { assert.Equal(t, Similar(word, known), want) })
	}
}
