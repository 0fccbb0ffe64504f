package flush

import (
	"cmp"
	"context"
	"errors"
	"log/slog"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/flush/internal/scan"
	"github.com/lockkeeper/lockkeeper/internal/logging"
)

// TryFollow tests change capture for the mappings that use Follow. It subscribes as a worker would, and
// unsubscribes once the subscription is verified on every primary. It returns the method that a worker would use,
// or the reason it would fall back to scans. It needs no database and leaves nothing in Redis.
//
// TryFollow serves the lockkeeper command, and is not a stable API.
func TryFollow(ctx context.Context, conn lockkeeper.Conn, cfg Config) (FollowState, error) {
	cfg = cfg.withDefaults()
	if conn == nil {
		return FollowState{}, errors.New("flush: nil Conn")
	}
	if err := cfg.check(); err != nil {
		return FollowState{}, err
	}

	cfg.Logger = logging.Guard(cmp.Or(cfg.Logger, logging.Fallback(slog.Default)))
	state, err := scan.TryFollow(ctx, newJob(conn, cfg, compileMappings(cfg.Mappings), hashAliases(cfg.Mappings)))
	return FollowState(state), err
}
