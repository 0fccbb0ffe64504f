//go:build !race

package lockkeeper

import (
	"context"
	"testing"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A service that locks each order creates a Lock per call. The race detector would change the count.
func TestMutexAllocatesLittle(t *testing.T) {
	client, err := New(struct{ Conn }{}, Config{}) // creating a Lock sends no request
	require.NoError(t, err)
	defer client.Close(context.Background())

	for _, name := range []string{"order:7", "{user:7}:cart", "a name that is too long for a buffer on the stack"} {
		var lock *Lock
		allocs := testing.AllocsPerRun(200, func() { lock = client.Mutex(name) })

		require.NoError(t, lock.err)
		assert.LessOrEqual(t, allocs, 6, name)
	}
}
