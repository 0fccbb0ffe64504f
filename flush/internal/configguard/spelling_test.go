package configguard_test

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/flush/internal/configguard"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestIsMisspelt(t *testing.T) {
	for pair, want := range map[[2]string]bool{
		{"amuont", "amount"}:       true,
		{"amont", "amount"}:        true,
		{"amnt", "amount"}:         true,
		{"amoumt", "amount"}:       true,
		{"user", "users"}:          true,
		{"usr.name", "user.name"}:  true,
		{"user_id", "user_ip"}:     false,
		{"userId", "userIp"}:       false,
		{"user_id", "user_ids"}:    false,
		{"sender", "gender"}:       false,
		{"rate", "date"}:           false,
		{"x", "y"}:                 false,
		{"line1", "line2"}:         false,
		{"count", "account"}:       false,
		{"min_price", "max_price"}: false,
		{"", "note"}:               false,
	} {
		t.Run(pair[0]+" and "+pair[1], func(t *testing.T) {
			assert.Equal(t, configguard.IsMisspelt(pair[0], pair[1]), want)
			assert.Equal(t, configguard.IsMisspelt(pair[1], pair[0]), want, "in reverse order")
		})
	}
}
