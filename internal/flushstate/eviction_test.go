package flushstate

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The fields are documented at https://redis.io/docs/latest/commands/info/
func TestHasOnlyEvictedRulesOutFlushAndRestart(t *testing.T) {
	const (
		evicted    = "evicted_keys:7\r\n"
		flushDB    = evicted + "cmdstat_flushdb:"
		knownFlush = "calls=1,usec=9" // from before the job started
	)
	for name, tt := range map[string]struct {
		info string
		want bool
	}{
		"only evictions":        {info: evicted, want: true},
		"rejected FLUSHALL":     {info: evicted + "cmdstat_flushall:calls=0,rejected_calls=1\r\n", want: true},
		"known FLUSHDB":         {info: flushDB + knownFlush + ",usec_per_call=9.00,rejected_calls=1\r\n", want: true},
		"second FLUSHDB":        {info: flushDB + "calls=2,usec=20,usec_per_call=10.00\r\n"},
		"FLUSHDB after restart": {info: flushDB + "calls=1,usec=31,usec_per_call=31.00\r\n"},
		"restart":               {info: "evicted_keys:0\r\n"},
		"no INFO":               {info: ""},
	} {
		t.Run(name, func(t *testing.T) {
			eviction := ParseEviction(tt.info)

			assert.Equal(t, eviction.HasOnlyEvicted(knownFlush), tt.want, eviction)
		})
	}
}
