package redigoconn

import (
	"context"
	"errors"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
)

// A pool's TestOnBorrow usually sends PING without a timeout. After a failover that drops connections silently, each
// checkout then blocks for minutes and occupies a slot of the pool, and nothing outside the pool can interrupt it. So that
// leases survive, requests use a small fallback pool until the application's pool lends a connection again.

const (
	// stuckAfter is how long a checkout may take before the pool counts as stuck.
	stuckAfter = 500 * time.Millisecond

	// fallbackSize is small because the pool may already be using all connections that the server allows. The second
	// connection serves renewals while the first one is blocked by WAIT.
	fallbackSize = 2

	// recheckTimeout is how long to wait for a stuck pool before trying its next connection. Each attempt can block one
	// more of its slots.
	recheckTimeout = 30 * time.Second
)

func (c *Conn) testsConnections() bool {
	return c.pool.TestOnBorrow != nil || c.pool.TestOnBorrowContext != nil
}

// currentPool returns the pool that requests use.
func (c *Conn) currentPool() *redis.Pool {
	if fallback := c.fallback.Load(); fallback != nil {
		return fallback
	}

	return c.pool
}

// checkOut gets a connection from the current pool, and switches to the fallback if the application's pool is stuck.
func (c *Conn) checkOut(ctx context.Context) (redis.Conn, error) {
	if !c.testsConnections() {
		return c.pool.GetContext(ctx)
	}

	if fallback := c.fallback.Load(); fallback != nil {
		conn, err := fallback.GetContext(ctx)
		if isStillOpen := c.fallback.Load() == fallback; err == nil || isStillOpen || ctx.Err() != nil {
			return conn, err
		}
	}

	stuck := time.AfterFunc(stuckAfter, c.useFallback)
	conn, err := c.pool.GetContext(ctx)
	if !mayBeStuck(ctx, err) {
		stuck.Stop()
	}

	return conn, err
}

// mayBeStuck reports whether a checkout has failed because the pool had no connection to lend. The application's own
// checkouts may be blocking all of them.
func mayBeStuck(ctx context.Context, err error) bool {
	return err != nil && (errors.Is(err, redis.ErrPoolExhausted) || breaker.HasExpired(ctx))
}

// useFallback provides the fallback pool until the application's pool has recovered or is closed.
func (c *Conn) useFallback() {
	fallback := &redis.Pool{
		DialContext: c.dial, MaxIdle: fallbackSize, MaxActive: fallbackSize, Wait: true,
		IdleTimeout: c.pool.IdleTimeout, MaxConnLifetime: c.pool.MaxConnLifetime,
	}
	if !c.fallback.CompareAndSwap(nil, fallback) {
		return
	}

	for c.isPoolStuck() {
		time.Sleep(stuckAfter)
	}

	c.fallback.Store(nil)
	_ = script.Catch(fallback.Close) // the application's Conn.Close may panic
}

// isPoolStuck tries one checkout from the application's pool.
func (c *Conn) isPoolStuck() bool {
	ctx, cancel := context.WithTimeout(context.Background(), recheckTimeout)
	defer cancel()

	err := script.RunOrAbandon(ctx, func() error {
		conn, err := c.pool.GetContext(ctx)
		if err != nil {
			return err
		}

		return conn.Close()
	})
	return mayBeStuck(ctx, err)
}
