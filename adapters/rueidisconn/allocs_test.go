//go:build !race

package rueidisconn

import (
	"context"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The Conn adds no allocation to those of rueidis. The race detector would make the counts vary, because it drops
// items from a sync.Pool at random.
func TestCallAllocatesNothing(t *testing.T) {
	server := redistest.Start(t)
	sha := server.Do(t, "SCRIPT", "LOAD", "return 1").(string)
	opts := options(redistest.Target{Addr: server.Addr()})
	opts.PipelineMultiplex = -1 // further connections would be made during the count
	client := connect(t, opts)
	conn, keys := New(client), []string{"{orders}"}
	ctx := context.Background() // with a context that can end, a pause of the machine would move the call to a goroutine
	raw := fewestAllocs(func() {
		err := client.Do(ctx, client.B().Evalsha().Sha1(sha).Numkeys(1).Key(keys...).Build()).Error()
		require.NoError(t, err)
	})
	adapted := fewestAllocs(func() {
		_, err := conn.EvalSha(ctx, sha, keys, nil)
		require.NoError(t, err)
	})
	if adapted != raw {
		t.Errorf("a call allocates %v times through the Conn, and %v times through rueidis", adapted, raw)
	}
}

// fewestAllocs counts several times, because a count includes what other goroutines allocate.
func fewestAllocs(call func()) float64 {
	return min(testing.AllocsPerRun(200, call), testing.AllocsPerRun(200, call), testing.AllocsPerRun(200, call))
}
