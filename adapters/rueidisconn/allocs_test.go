//go:build !race

package rueidisconn

import (
	"context"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// The Conn adds no allocation to those of rueidis. The race detector would make the counts vary, because it drops
// items from a sync.Pool at random.
func TestCallAllocatesNothing(t *testing.T) {
	server := redistest.Start(t)
	sha := server.Do(t, "SCRIPT", "LOAD", "return 1").(string)
	opts := options(redistest.Target{Addr: server.Addr()})
	opts.PipelineMultiplex = -1 // further connections would be made during the count
	client := connect(t, opts)
	conn := New(client)
	keys := []string{"{orders}"}
	ctx := context.Background() // with a cancelable context, a stall of the host would move the call to a goroutine

	raw := fewestAllocs(func() {
		if err := client.Do(ctx, client.B().Evalsha().Sha1(sha).Numkeys(1).Key(keys...).Build()).Error(); err != nil {
			t.Fatal(err)
		}
	})
	adapted := fewestAllocs(func() {
		if _, err := conn.EvalSha(ctx, sha, keys, nil); err != nil {
			t.Fatal(err)
		}
	})

	assert.Equal(t, adapted, raw)
}

// fewestAllocs counts several times, because a count includes what other goroutines allocate.
func fewestAllocs(call func()) float64 {
	return min(testing.AllocsPerRun(200, call), testing.AllocsPerRun(200, call), testing.AllocsPerRun(200, call))
}
