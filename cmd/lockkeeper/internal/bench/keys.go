package bench

import (
	"context"
	"embed"
	"fmt"
	"slices"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/lock/core"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

//go:embed lua/*.lua
var luaFiles embed.FS

// These scripts clean up, because a lock's fencing token counter outlives its release by an hour.
var (
	deleteKeys   = script.Text(luaFiles, "delete_keys")
	expireFences = script.Text(luaFiles, "expire_counters")
)

// locksPerRequest is the batch size for cleanup. It is small to avoid blocking Redis for long.
const locksPerRequest = 50

// name returns a lock name for this run. "bench:" goes in the name rather than the prefix, because the Redis user
// may only have access to keys and channels under the configured prefix.
func (b *bench) name(kind string) string { return "bench:" + b.run + ":" + kind }

// newLockName returns a lock name and registers it for cleanup by sweep.
func (b *bench) newLockName(kind string) string {
	name := b.name(kind)
	b.used = append(b.used, name)
	return name
}

// newLockNames is newLockName for n locks.
func (b *bench) newLockNames(kind string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = b.newLockName(fmt.Sprintf("%s-%d", kind, i))
	}

	return names
}

// sweep deletes the keys of all registered locks, even if ctx is canceled. Close all lock clients first.
func (b *bench) sweep(ctx context.Context, conn lockkeeper.Conn) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), requestTimeout)
	defer cancel()

	if err := b.onKeys(ctx, conn, deleteKeys, b.used); err != nil {
		b.note("keys could not be deleted: %s and {%s}*; locks and wait queues expire within a minute, fencing token counters within an hour",
			b.out.KeyPattern, b.out.KeyPattern)
		return fmt.Errorf("delete the benchmark keys: %w", err)
	}

	b.used = b.used[:0]
	return nil
}

// perRequest returns the number of locks per request: n, or 1 on a cluster.
func (b *bench) perRequest(n int) int {
	if b.cluster {
		return 1
	}

	return n
}

// onKeys runs a script on the named locks in batches, passing the four keys from keysOf for each lock.
func (b *bench) onKeys(ctx context.Context, conn lockkeeper.Conn, source string, names []string) error {
	for batch := range slices.Chunk(names, b.perRequest(locksPerRequest)) {
		keys := make([]string, 0, 4*len(batch))
		for _, name := range batch {
			keys = append(keys, keysOf(b.o.Prefix+name)...)
		}

		if _, err := conn.Eval(ctx, source, keys, nil); err != nil {
			return err
		}
	}

	return nil
}

// keysOf returns a lock's Redis keys: the lock itself, its fencing token counter, and two for its wait queue.
func keysOf(key string) []string {
	keys := core.LockKeys(key)
	return keys[:]
}
