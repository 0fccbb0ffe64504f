package transport

import (
	"io"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
)

func TestLayoutLearnsFromCrossSlotRequest(t *testing.T) {
	crossSlot := []string{"a", "b"}
	sameSlot := []string{"{t}a", "{t}b"}
	errCrossSlot := redisError("CROSSSLOT Keys in request don't hash to the same slot")
	for name, tt := range map[string]struct {
		keys                        []string
		err                         error
		wantCluster, wantStandalone bool // neither if the result is inconclusive
	}{
		"accepted":       {keys: crossSlot, wantStandalone: true},
		"rejected":       {keys: crossSlot, err: errCrossSlot, wantCluster: true},
		"rueidis panics": {keys: crossSlot, err: new(script.PanicError), wantCluster: true},
		"no reply":       {keys: crossSlot, err: io.EOF},
		"only one slot":  {keys: sameSlot},
	} {
		t.Run(name, func(t *testing.T) {
			layout := newTransport(new(fakeRedis)).layout
			reachesAll := func(keys []string) bool {
				return layout.ReachesAll(len(keys), func(i int) string { return keys[i] })
			}

			assert.Equal(t, layout.MustSplit(tt.keys, tt.err), tt.wantCluster)

			assert.Equal(t, layout.NeedsOneSlot(), tt.wantCluster)
			assert.Equal(t, layout.MayHaveSeveralServers(), !tt.wantStandalone)
			assert.Equal(t, reachesAll(crossSlot), !tt.wantCluster)
			assert.True(t, reachesAll(sameSlot), "one request can always reach keys with the same hash tag")
		})
	}
}
