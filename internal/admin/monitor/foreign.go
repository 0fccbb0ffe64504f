package monitor

import (
	"context"
	"fmt"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/admin/foreign"
)

// ForeignLocks are locks of other libraries, named as their keys are.
type ForeignLocks struct {
	Locks []Lock   // sorted by name
	Notes []string // why some may be missing
}

// foreignCooldownFactor is restShare for a search of ForeignLocks, which may look into every key of the server.
const foreignCooldownFactor = 10

// MatchForeign returns the locks of other libraries that a search finds.
func (c *Collector) MatchForeign(ctx context.Context, search foreign.Search, limit int) Reading[ForeignLocks] {
	name := fmt.Sprintf("foreign locks %d %t %s", limit, search.AnyKey, search.Pattern)
	return get(ctx, c.cache, name, func(ctx context.Context) (ForeignLocks, error) {
		locks, err := firstLocks(c.foreign.List(ctx, &search), limit)
		return ForeignLocks{locks, search.Notes()}, err
	})
}

// ForeignLock is Lock for a name that is a whole key.
func (c *Collector) ForeignLock(ctx context.Context, key string) Reading[lockkeeper.Queue] {
	return get(ctx, c.cache, "foreign lock "+key, func(ctx context.Context) (lockkeeper.Queue, error) {
		return c.foreign.Queue(ctx, key, maxWaiters)
	})
}
