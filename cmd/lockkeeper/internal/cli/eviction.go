package cli

import (
	"context"
	"errors"
	"log/slog"
	"time"

	"github.com/redis/go-redis/v9"

	"github.com/lockkeeper/lockkeeper/internal/flushstate"
)

// EvictionWarning is the warning about a server that may evict keys with a TTL.
const EvictionWarning = "Redis may evict keys that have a TTL, including held locks; set maxmemory-policy noeviction"

// WarnOfEviction logs a warning if any primary may evict locks. It returns false if Redis is unavailable. A server that
// hides its policy gets no warning, because locks work without access to INFO.
func (s *Server) WarnOfEviction(ctx context.Context, log *slog.Logger) (isChecked bool) {
	ctx, cancel := context.WithTimeout(ctx, 2*time.Second)
	defer cancel()

	infos, err := s.Info(ctx, "memory")
	if err != nil {
		return errors.As(err, new(redis.Error))
	}
	for _, info := range infos {
		if eviction := flushstate.ParseEviction(info); eviction.MayLoseKeysWithTTL() {
			log.Warn(EvictionWarning, "redis", s.Address, "policy", eviction.Policy)
			break
		}
	}
	return true
}
