package redigoconn

import (
	"context"
	"fmt"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper/internal/script"
)

// How long an answer proves that the pool has a recently used connection, and how often an answer is
// recorded, so that concurrent calls don't all write it.
const (
	provenFor = time.Second
	noteEvery = 100 * time.Millisecond
)

// borrow gets a connection from the pool. If the pool may dial or test a connection, it does so in a
// goroutine, because the application's function may ignore ctx. The pool can still dial in the caller's
// goroutine if the application takes the last idle connection at the same moment.
func (c *Conn) borrow(ctx context.Context) (redis.Conn, error) {
	if err := ctx.Err(); err != nil {
		return nil, err
	}
	wanted := c.borrowing.Add(1)
	if c.isProven() && int64(c.pool.IdleCount()) >= wanted {
		defer c.borrowing.Add(-1)
		return c.pool.GetContext(ctx)
	}
	return orLeave(ctx, func() (redis.Conn, error) {
		defer c.borrowing.Add(-1)
		return c.get(ctx)
	})
}

// blamePool adds to an error of borrow that the pool has no free connection, if that is so.
func (c *Conn) blamePool(err error) error {
	stats, size := c.pool.Stats(), c.pool.MaxActive
	if size == 0 || stats.ActiveCount-stats.IdleCount < size {
		return err
	}
	return fmt.Errorf("%w; all %d connections of the pool are in use: raise MaxActive, or give Lockkeeper a pool of its own", err, size)
}

func (c *Conn) isProven() bool {
	answered := time.Duration(c.answered.Load())
	return answered > 0 && time.Since(c.start)-answered < provenFor && !c.stale.Load() &&
		c.pool.TestOnBorrow == nil && c.pool.TestOnBorrowContext == nil && c.pool.MaxConnLifetime == 0
}

// get gets a connection, after closing the idle ones if they are stale.
func (c *Conn) get(ctx context.Context) (redis.Conn, error) {
	if c.stale.Swap(false) {
		for range c.pool.IdleCount() {
			conn, err := c.pool.GetContext(ctx)
			if err != nil {
				return nil, err
			}
			drop(conn)
		}
	}
	return c.pool.GetContext(ctx)
}

// drop closes a connection of the pool. The pool takes back every connection that is not broken, so
// drop breaks it first, with a read that times out at once.
func drop(conn redis.Conn) {
	_, _ = redis.ReceiveWithTimeout(conn, -1)
	_ = conn.Close()
}

// orLeave returns the connection that open makes, or the error of ctx if that ends first. Then it
// closes the connection as soon as open returns it.
func orLeave(ctx context.Context, open func() (redis.Conn, error)) (redis.Conn, error) {
	type result struct {
		conn redis.Conn
		err  error
	}
	opened := make(chan result)
	go func() {
		var r result
		r.err = script.Catch(func() (err error) {
			r.conn, err = open()
			return err
		})
		select {
		case opened <- r:
		case <-ctx.Done():
			if r.err == nil {
				_ = script.Catch(r.conn.Close)
			}
		}
	}()
	select {
	case r := <-opened:
		return r.conn, r.err
	case <-ctx.Done():
		return nil, ctx.Err()
	}
}
