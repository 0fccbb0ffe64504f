package bench

import (
	"context"
	"embed"
	"fmt"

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

// locksPerRequest is the number of locks whose keys one request changes. It is small, so that the request
// does not block the server for long.
const locksPerRequest = 50

func (b *bench) keyPrefix() string {
	switch b.o.Prefix {
	case "":
		return lockkeeper.DefaultPrefix
	case lockkeeper.NoPrefix:
		return ""
	}

	return b.o.Prefix
}

// name returns the name of a lock of this run. "bench:" is a part of the name and not of the prefix, because
// the Redis user may have rights only for the keys and channels of the configured prefix.
func (b *bench) name(kind string) string { return "bench:" + b.run + ":" + kind }

// use returns the name of a lock, and remembers it for sweep.
func (b *bench) use(kind string) string {
	name := b.name(kind)
	b.used = append(b.used, name)
	return name
}

// uses does the same for n locks.
func (b *bench) uses(kind string, n int) []string {
	names := make([]string, n)
	for i := range names {
		names[i] = b.use(fmt.Sprintf("%s-%d", kind, i))
	}

	return names
}

// sweep deletes all keys of the used locks, even if ctx has ended. All lock clients must be closed before.
func (b *bench) sweep(ctx context.Context, conn lockkeeper.Conn) error {
	ctx, cancel := context.WithTimeout(context.WithoutCancel(ctx), closeWithin)
	defer cancel()

	if err := b.onKeys(ctx, conn, deleteKeys, b.used); err != nil {
		b.note("keys could not be deleted: %s and {%s}*; locks and wait queues expire within a minute, fencing token counters within an hour",
			b.out.KeyPattern, b.out.KeyPattern)
		return fmt.Errorf("delete the benchmark keys: %w", err)
	}

	b.used = b.used[:0]
	return nil
}

// perRequest returns how many locks one request can have: n, or 1 on a cluster.
func (b *bench) perRequest(n int) int {
	if b.cluster {
		return 1
	}

	return n
}

// onKeys runs a script on all keys of locks. Each lock has four, as keysOf returns them.
func (b *bench) onKeys(ctx context.Context, conn lockkeeper.Conn, source string, names []string) error {
	for len(names) > 0 {
		n := min(len(names), b.perRequest(locksPerRequest))
		keys := make([]string, 0, 4*n)
		for _, name := range names[:n] {
			keys = append(keys, keysOf(b.keyPrefix()+name)...)
		}

		if _, err := conn.Eval(ctx, source, keys, nil); err != nil {
			return err
		}

		names = names[n:]
	}

	return nil
}

// keysOf returns all keys that a lock can have: its own, the fence counter, and two for its line.
func keysOf(key string) []string {
	keys := core.LockKeys(key)
	return keys[:]
}
