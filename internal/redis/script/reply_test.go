package script_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParseValue(t *testing.T) {
	got, ours := script.ParseValue("lk1:OWNER.7:12:1796062911501179:web-1:80/7")
	want := (script.Value{Owner: "OWNER.7", Fence: 12, Since: 1796062911501179, Label: "web-1:80/7"})
	assert.True(t, ours)
	assert.Equal(t, got, want)
	for _, foreign := range []string{"", "web-1", "lk2:x:1:2:y", "lk1::1:2:y", "lk1:x:1:2", "lk1:x:01:2:y", "lk1:x:0:2:y", "lk1:x:1:-2:y"} {
		got, ours := script.ParseValue(foreign)
		assert.False(t, ours, foreign)
		assert.Equal(t, got, script.Value{}, foreign)
	}
}

func TestNumber(t *testing.T) {
	for want, replies := range map[int64][]any{7: {int64(7), "7"}, -1: {int64(-1), "-1"}, 0: {nil, "x", "7x", "99999999999999999999", []any{int64(7)}}} {
		for _, reply := range replies {
			assert.Equal(t, script.Number(reply), want, reply)
		}
	}
	for _, tt := range []struct {
		reply any
		want  int64
	}{
		{int64(7), 7}, {"7", 7}, {"1796062911501180", 1796062911501180},
		{nil, 0}, {"", 0}, {"x", 0}, {"99999999999999999999", 0}, {[]any{int64(7)}, 0}, {7, 0},
	} {
		assert.Equal(t, script.Number(tt.reply), tt.want, tt.reply)
	}
}
