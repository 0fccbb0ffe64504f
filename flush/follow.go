package flush

import (
	"context"
	"errors"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
)

// TryFollow subscribes to the changes of the mappings with Follow as a worker does, and ends the subscription as soon
// as each primary has proved it. It returns how a worker would learn of changes, or the reason why it would have to
// scan. It needs no database, and leaves nothing in Redis.
func TryFollow(ctx context.Context, conn lockkeeper.Conn, cfg Config) (FollowState, error) {
	cfg = cfg.withDefaults()
	if conn == nil {
		return FollowState{}, errors.New("flush: nil Conn")
	}
	if err := cfg.check(); err != nil {
		return FollowState{}, err
	}
	state, err := scan.TryFollow(ctx, newEngine(conn, resolvedSink{}, cfg, compileMappings(cfg.Mappings)).job)
	return FollowState(state), err
}
