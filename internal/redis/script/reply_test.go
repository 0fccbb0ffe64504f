package script_test

import (
	"fmt"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestParseValue(t *testing.T) {
	got, ours := script.ParseValue("lk1:OWNER.7:12:1796062911501179:web-1:80/7")

	assert.True(t, ours, "the value is in Lockkeeper's format")
	assert.Equal(t, got, script.Value{Owner: "OWNER.7", Fence: 12, Since: 1796062911501179, Label: "web-1:80/7"})
}

func TestParseValueRejectsForeignValues(t *testing.T) {
	for name, value := range map[string]string{
		"empty":           "",
		"no prefix":       "web-1",
		"unknown version": "lk2:x:1:2:y",
		"no owner":        "lk1::1:2:y",
		"no label":        "lk1:x:1:2",
		"leading zero":    "lk1:x:01:2:y",
		"zero token":      "lk1:x:0:2:y",
		"negative time":   "lk1:x:1:-2:y",
	} {
		t.Run(name, func(t *testing.T) {
			got, ours := script.ParseValue(value)

			assert.False(t, ours, value)
			assert.Equal(t, got, script.Value{})
		})
	}
}

func TestNumberParsesIntegersOrReturnsZero(t *testing.T) {
	for want, replies := range map[int64][]any{
		7:                {int64(7), "7"},
		-1:               {int64(-1), "-1"},
		1796062911501180: {"1796062911501180"},
		0:                {nil, "", "x", "7x", "99999999999999999999", []any{int64(7)}, int(7)},
	} {
		for _, reply := range replies {
			t.Run(fmt.Sprintf("%T %v", reply, reply), func(t *testing.T) {
				assert.Equal(t, script.Number(reply), want)
			})
		}
	}
}
