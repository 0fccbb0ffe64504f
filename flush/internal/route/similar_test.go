package route_test

import (
	"strings"
	"testing"
)

func TestAdviceForASimilarKey(t *testing.T) {
	views := routesOf(t, "views:{id}")[0]
	for key, want := range map[string]string{
		":1:views:7":                       `write keys: ":1:views:{id}"`,
		"{shop}:views:7":                   `write keys: "{{shop}}:views:{id}"`,
		`"views:7"`:                        "differs only by its quotes",
		"\xac\xed\x00\x05t\x00\x07views:7": "StringRedisSerializer",
	} {
		if got := views.AdviseSimilar(key); !strings.Contains(got, want) {
			t.Errorf("the advice for %q is %q, want %q", key, got, want)
		}
	}
	for _, key := range []string{"views:7", "reviews:7", "lockkeeper:views:7"} {
		if got := views.AdviseSimilar(key); got != "" {
			t.Errorf("the advice for %q is %q, want none", key, got)
		}
	}
}
