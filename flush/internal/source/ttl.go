package source

import (
	"context"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

var ttlScript = loadScript("ttl")

// ReadTTLs returns the TTLs of those keys that have one.
func (r *Redis) ReadTTLs(ctx context.Context, keys []string) ([]time.Duration, error) {
	replies, err := r.EvalEach(ctx, ttlScript, keys)
	if err != nil {
		return nil, err
	}

	const centuryMs = 100 * 365 * 24 * 3600 * 1000 // Redis accepts TTLs that overflow a Duration
	var ttls []time.Duration
	for _, reply := range replies {
		if ms := script.Number(reply); ms > 0 && ms < centuryMs {
			ttls = append(ttls, time.Duration(ms)*time.Millisecond)
		}
	}
	return ttls, nil
}
