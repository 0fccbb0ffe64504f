package config

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestErrorNamesQuotesAsItsCause(t *testing.T) {
	for _, tt := range []struct{ name, setting, want string }{
		{name: "integer", setting: `retries: "3"`, want: "retries: expected an integer, got a string; remove the quotes"},
		{name: "boolean", setting: `leader: 'true'`, want: "leader: expected true or false, got a string; remove the quotes"},
		{name: "word", setting: `retries: "three"`, want: "retries: must be an integer from 0 to 100"},
	} {
		t.Run(tt.name, func(t *testing.T) {
			_, err := ParseSchedule([]byte("schedule: s\njobs: [{name: j, every: 1h, shell: x, "+tt.setting+"}]"), "s.yaml")

			assert.ErrorContains(t, err, tt.want)
		})
	}
}
