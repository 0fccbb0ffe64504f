package lockkeeper

import (
	"context"

	"github.com/lockkeeper/lockkeeper/internal/core"
)

// lineSource is the usual source of a lock: it is free, or the line on the server hands it over.
type lineSource struct{}

func (lineSource) sendAcquire(ctx context.Context, l *Lock, bound core.Instant, args []string) (any, error) {
	return l.scripts.acquire.run(ctx, bound, l.scriptKeys(), args)
}

func (lineSource) undoAcquire(ctx context.Context, l *Lock, owner string, loose core.Loose) {
	l.c.mu.Lock()
	defer l.c.mu.Unlock()
	l.c.undoLocked(ctx, l, owner, loose, 0)
}

func (lineSource) giveBack(ctx context.Context, lease *Lease) { _ = lease.Release(ctx) }
