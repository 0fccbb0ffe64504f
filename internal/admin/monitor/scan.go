package monitor

import (
	"context"
	"errors"
	"time"
)

// indexName is the cache key of the index.
const indexName = "index"

// ErrStillScanning means that Redis is responding, but a caller stopped waiting for a slow key scan.
var ErrStillScanning = errors.New("the key scan hasn't finished yet; try again in a few seconds")

// scanWait is how long a caller waits before it treats a key scan as slow. Scanning millions of keys takes seconds, so
// unlike other slow reads, a slow scan is no sign of an outage.
func (c *Collector) scanWait() time.Duration { return c.cache.timeout / 8 }

// scanTimeout limits the wait for a slow scan. The default is below the timeouts of a page refresh and a metrics scrape.
func (c *Collector) scanTimeout() time.Duration { return 3 * c.cache.timeout }

// getScanned is like get, for a read that scans the keyspace. While Redis responds, it waits for up to scanTimeout.
func getScanned[T any](ctx context.Context, c *Collector, name string, scan func(context.Context) (T, error)) Reading[T] {
	deadline := time.Now().Add(c.scanTimeout())
	for {
		r := getWithin(ctx, c.cache, name, c.scanWait(), scan)
		if !errors.Is(r.Err, errInFlight) {
			return r
		}

		if ping := c.Ping(ctx); ping.Err != nil {
			r.Err = ping.Err
			return r
		}

		if ctx.Err() != nil || !time.Now().Before(deadline) {
			r.Err = ErrStillScanning
			return r
		}
	}
}

// latestIndex returns the index without waiting for a slow scan, during which the previous index stays valid. That hides
// no outage: an index only has names, whose state the callers then read from Redis.
func (c *Collector) latestIndex(ctx context.Context) Reading[*index] {
	x := getWithin(ctx, c.cache, indexName, c.scanWait(), c.readIndex)
	if errors.Is(x.Err, errInFlight) && !x.At.IsZero() {
		return Reading[*index]{Value: x.Value, At: x.At}
	}

	return x
}

// index is like latestIndex, but waits for the first scan. Don't call it from a cached read, which would time out.
func (c *Collector) index(ctx context.Context) Reading[*index] {
	if x := c.latestIndex(ctx); !errors.Is(x.Err, errInFlight) {
		return x
	}

	return getScanned(ctx, c, indexName, c.readIndex)
}
