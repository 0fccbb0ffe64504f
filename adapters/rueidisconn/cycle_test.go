//go:build !race

package rueidisconn

import (
	"context"
	"testing"
	"time"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// The count includes the allocations of the library, the Conn and rueidis.
func TestFreeMutexAllocatesLittle(t *testing.T) {
	opts := options(redistest.Target{Addr: redistest.Start(t).Addr()})
	opts.PipelineMultiplex = -1 // further connections would be made during the count
	locks, err := lockkeeper.New(New(connect(t, opts)), lockkeeper.Config{TTL: time.Hour})
	require.NoError(t, err)
	defer locks.Close(context.Background())
	mutex := locks.Mutex("orders")

	allocs := fewestAllocs(func() {
		lease, err := mutex.Acquire(t.Context())
		if err != nil { // require would add allocations of its own
			t.Fatal(err)
		}
		if err := lease.Release(t.Context()); err != nil {
			t.Fatal(err)
		}
	})

	assert.LessOrEqual(t, allocs, 12)
}
