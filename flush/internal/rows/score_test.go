package rows

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLongScoreUses17Digits(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"0.1":                 "0.10000000000000001",
		"0.10000000000000001": "0.10000000000000001",
		"0.5":                 "0.5",
		"2.3":                 "2.2999999999999998",
		"1e-07":               "9.9999999999999995e-08",
		"5":                   "5",
		"1700000000000":       "1700000000000",
		"1234567890123456789": "1.2345678901234568e+18",
		"1e+20":               "1e+20",
		"-Inf":                "-inf",
		"":                    "",
	} {
		assert.Equal(t, longScore(text), want, text)
	}
}

func TestShortScoreUsesFewestDigits(t *testing.T) {
	t.Parallel()
	for text, want := range map[string]string{
		"0.10000000000000001":    "0.1",
		"0.1":                    "0.1",
		"1700000000000":          "1700000000000",
		"1700000000000.25":       "1700000000000.25",
		"2.2999999999999998":     "2.3",
		"1e+20":                  "1e+20",
		"1.5e-7":                 "1.5e-7",
		"1.0000000000000001e-05": "1e-05",
		"+Inf":                   "inf",
		"-Inf":                   "-inf",
		"-inf":                   "-inf",
		"":                       "",
	} {
		assert.Equal(t, shortScore(text), want, text)
	}
}

// An earlier version may have formatted the same score differently.
func TestCompareRowIgnoresScoreFormat(t *testing.T) {
	t.Parallel()
	shape, _ := ShapeOf(SortedSet)
	layout := Layout{Shape: shape, Keys: &Pattern{Parts: []string{"id"}}, ExactKey: true}
	key := []Column{{Field: "id", InPKPrefix: true}, {Field: "member"}}
	m, _ := NewMapper(layout, key, []Column{{Field: "score"}})

	for text, differences := range map[string]int{"0.1": 0, "0.10000000000000001": 0, "0.2": 1, "": 1} {
		got := m.CompareRow([]any{int64(1), "a", "0.1"}, []any{int64(1), "a", text})
		assert.Len(t, got, differences, text)
	}
}
