package flushstate

import (
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestFailoverWatchBlamesOnlyARecentFailover(t *testing.T) {
	t.Parallel()
	old := Server{Stream: "old"}
	promoted := Server{Stream: "new", FormerStream: "old", RefusedResyncs: 3}
	for _, tt := range []struct {
		name     string
		servers  []Server
		refusals int64
		after    time.Duration
		want     bool
	}{
		{name: "refusal after a failover", servers: []Server{old, promoted, promoted}, refusals: 1, after: 10 * time.Second, want: true},
		{name: "refusals from an earlier term as primary", servers: []Server{old, promoted}},
		{name: "refusal an hour later", servers: []Server{old, promoted}, refusals: 1, after: time.Hour},
		{name: "no failover", servers: []Server{promoted}, refusals: 1},
		{name: "unrelated server", servers: []Server{{Stream: "other"}, promoted}, refusals: 1},
		{name: "hidden replication ID", servers: []Server{{}, {}}, refusals: 1},
	} {
		t.Run(tt.name, func(t *testing.T) {
			now := time.Unix(1e9, 0)
			var watch FailoverWatch
			for _, s := range tt.servers {
				var hasDiverged bool
				watch, hasDiverged = watch.Observe(s, now)
				assert.False(t, hasDiverged)
			}
			last := tt.servers[len(tt.servers)-1]
			last.RefusedResyncs += tt.refusals

			_, hasDiverged := watch.Observe(last, now.Add(tt.after))

			assert.Equal(t, hasDiverged, tt.want)
		})
	}
}
