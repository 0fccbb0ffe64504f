package cli

import (
	"context"
	"log/slog"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// WarnOfEviction logs a warning if any primary may evict locks. A server that hides its policy gets no warning, because
// locks work without access to INFO.
func (s *Server) WarnOfEviction(ctx context.Context, log *slog.Logger) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	infos, err := s.Info(ctx, "memory")
	if err != nil {
		return
	}

	for _, info := range infos {
		if eviction := flushstate.ParseEviction(info); eviction.MayLoseKeysWithTTL() {
			log.Warn(flushstate.EvictionWarning, "redis", s.Address, "policy", eviction.Policy)
			break
		}
	}
}
