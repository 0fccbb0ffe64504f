package sample

import (
	"fmt"
	"slices"
	"strings"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// letters returns a distinct word for each number.
func letters(n int) string {
	return strings.Map(func(digit rune) rune { return 'a' + digit - '0' }, fmt.Sprint(n))
}

func TestKeysAreGrouped(t *testing.T) {
	forms := newCensus()
	for n := range 5000 {
		forms.add("session:" + letters(n))
		forms.add(fmt.Sprintf("token_%016x", uint64(n+1)*0x9e3779b97f4a7c15|0x1a1a<<48))
	}
	for n := range 20 {
		for _, format := range []string{
			":1:views:%d", "app:likes:%d", "app:{%d}:plays", "stats:2026-01-02:%d", "user%d",
			"order:6f9619ff-8b86-d011-b42d-00cf4fc964%02d",
		} {
			forms.add(fmt.Sprintf(format, n))
		}
		forms.add("player:" + letters(n) + ":score")
	}
	for _, id := range []string{"a3f9c2", "abc123", "5D41402A", "deadbeef", "507f1f77bcf"} {
		forms.add("job_" + id)
	}
	forms.add("app:queue")

	var got []string
	for _, g := range forms.listGroups() {
		got = append(got, fmt.Sprint(GlobOf(g.Form), " ", g.Count))
	}
	slices.Sort(got)

	want := []string{
		":1:views:* 20", "app:likes:* 20", "app:queue 1", "app:{*}:plays 20", "job_* 5", "order:* 20",
		"player:*:score 20", "session:* 5000", "stats:*:* 20", "token_* 5000", "user* 20",
	}
	assert.SliceEqual(t, got, want)
	assert.LessOrEqual(t, len(forms.branches), 1000)
}
