package script_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

func TestParseValue(t *testing.T) {
	got, ours := script.ParseValue("lk1:OWNER.7:12:1796062911501179:web-1:80/7")
	if want := (script.Value{Owner: "OWNER.7", Fence: 12, Since: 1796062911501179, Label: "web-1:80/7"}); !ours || got != want {
		t.Errorf("got %+v, %t, want %+v", got, ours, want)
	}
	for _, foreign := range []string{"", "web-1", "lk2:x:1:2:y", "lk1::1:2:y", "lk1:x:1:2", "lk1:x:01:2:y", "lk1:x:0:2:y", "lk1:x:1:-2:y"} {
		if got, ours := script.ParseValue(foreign); ours || got != (script.Value{}) {
			t.Errorf("%q is read as %+v", foreign, got)
		}
	}
}

func TestNumber(t *testing.T) {
	for want, replies := range map[int64][]any{7: {int64(7), "7"}, -1: {int64(-1), "-1"}, 0: {nil, "x", "7x", "99999999999999999999", []any{int64(7)}}} {
		for _, reply := range replies {
			if got := script.Number(reply); got != want {
				t.Errorf("%#v is %d, want %d", reply, got, want)
			}
		}
	}
	for _, tt := range []struct {
		reply any
		want  int64
	}{
		{int64(7), 7}, {"7", 7}, {"1796062911501180", 1796062911501180},
		{nil, 0}, {"", 0}, {"x", 0}, {"99999999999999999999", 0}, {[]any{int64(7)}, 0}, {7, 0},
	} {
		if got := script.Number(tt.reply); got != tt.want {
			t.Errorf("Number(%#v) is %d, want %d", tt.reply, got, tt.want)
		}
	}
}
