package draft

import (
	"strings"
	"testing"
)

func TestCompareNames(t *testing.T) {
	for pairs, isSame := range map[string]bool{
		"views=view_count viewNum=view_count viewCount=view_count likes=likes_count last_seen=last_seen_at user.id=user_id ratings=rating_count":   true,
		"rating=rating_count score=score_total rating_sum=rating_count views=unique_views name=user_name count=view_count id=user_id user=user_id": false,
	} {
		for pair := range strings.FieldsSeq(pairs) {
			if a, b, _ := strings.Cut(pair, "="); compareNames(a, b) > otherName != isSame || compareNames(a, b) != compareNames(b, a) {
				t.Errorf("%s and %s: want %t", a, b, isSame)
			}
		}
	}
}
