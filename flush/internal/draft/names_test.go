package draft

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestCompareNamesMatchesEquivalentNames(t *testing.T) {
	for _, tt := range []struct {
		a, b      string
		wantMatch bool
	}{
		{"views", "view_count", true},
		{"viewNum", "view_count", true},
		{"viewCount", "view_count", true},
		{"likes", "likes_count", true},
		{"last_seen", "last_seen_at", true},
		{"user.id", "user_id", true},
		{"ratings", "rating_count", true},
		{"rating", "rating_count", false},
		{"score", "score_total", false},
		{"rating_sum", "rating_count", false},
		{"views", "unique_views", false},
		{"name", "user_name", false},
		{"count", "view_count", false},
		{"id", "user_id", false},
		{"user", "user_id", false},
	} {
		t.Run(tt.a+" and "+tt.b, func(t *testing.T) {
			got := compareNames(tt.a, tt.b)
			assert.Equal(t, got > otherName, tt.wantMatch)
			assert.Equal(t, compareNames(tt.b, tt.a), got, "the comparison must be symmetric")
		})
	}
}
