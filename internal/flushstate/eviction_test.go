package flushstate

import (
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

// The fields are those of https://redis.io/docs/latest/commands/info/
func TestHasOnlyEvicted(t *testing.T) {
	const evicted = "evicted_keys:7\r\n"
	for what, c := range map[string]struct {
		info string
		want bool
	}{
		"a cache at work":          {evicted, true},
		"a flush was refused":      {evicted + "cmdstat_flushall:calls=0,rejected_calls=1\r\n", true},
		"a flush before the job":   {evicted + "cmdstat_flushdb:calls=1,usec=9,usec_per_call=9.00,rejected_calls=1\r\n", true},
		"a second flush":           {evicted + "cmdstat_flushdb:calls=2,usec=20,usec_per_call=10.00\r\n", false},
		"a flush after a restart":  {evicted + "cmdstat_flushdb:calls=1,usec=31,usec_per_call=31.00\r\n", false},
		"a restart":                {"evicted_keys:0\r\n", false},
		"the server does not tell": {"", false},
	} {
		e := ParseEviction(c.info)
		assert.Equal(t, e.HasOnlyEvicted("calls=1,usec=9"), c.want, what, e)
	}
}
