package redigoconn

import (
	"context"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/gomodule/redigo/redis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

const testedPoolSize = 8

// A testedPool pings each connection that it lends, without a timeout. It is the example in the documentation of Pool:
// https://pkg.go.dev/github.com/gomodule/redigo@v1.9.2/redis#Pool
type testedPool struct {
	*redis.Pool
	before, after redistest.Bridge // the network paths before and after a failover
	hasFailedOver atomic.Bool
	oldConns      []net.Conn
	newConns      atomic.Int32 // open connections that were dialed after the failover
}

type countedConn struct {
	net.Conn
	uncount func()
}

func (c countedConn) Close() error {
	c.uncount()
	return c.Conn.Close()
}

// fillTestedPool returns a pool whose connections are all open and idle.
func fillTestedPool(t *testing.T, addr string, waits bool) *testedPool {
	p := &testedPool{Pool: &redis.Pool{MaxIdle: testedPoolSize, MaxActive: testedPoolSize, Wait: waits}}
	dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
		if !p.hasFailedOver.Load() {
			conn, err := p.before.Dial(ctx, network, addr)
			p.oldConns = append(p.oldConns, conn)
			return conn, err
		}

		conn, err := p.after.Dial(ctx, network, addr)
		p.newConns.Add(1)
		return countedConn{conn, sync.OnceFunc(func() { p.newConns.Add(-1) })}, err
	}
	p.Dial = func() (redis.Conn, error) { return redis.Dial("tcp", addr, redis.DialContextFunc(dial)) }
	p.TestOnBorrow = func(conn redis.Conn, _ time.Time) error {
		_, err := conn.Do("PING")
		return err
	}

	for range testedPoolSize {
		conn := p.Get()
		defer conn.Close()
		require.NoError(t, conn.Err())
	}
	return p
}

// resetOldConns ends the blocked pings, as the kernel eventually does.
func (p *testedPool) resetOldConns() {
	for _, conn := range p.oldConns {
		_ = conn.Close()
	}
}

func TestLeaseSurvivesBlockedConnectionTest(t *testing.T) {
	t.Parallel()
	for name, tt := range map[string]struct {
		waits        bool
		appCheckouts int
	}{
		"idle application":                      {waits: true},
		"application blocks all slots":          {waits: true, appCheckouts: testedPoolSize},
		"application blocks all slots, no Wait": {appCheckouts: testedPoolSize},
	} {
		t.Run(name, func(t *testing.T) {
			t.Parallel()
			server := redistest.Start(t)
			server.Do(t, "CONFIG", "SET", "maxclients", "100") // so that the holder has no subscription, which would be counted
			addr := server.Addr()
			synctest.Test(t, func(t *testing.T) {
				pool := fillTestedPool(t, addr, tt.waits)
				defer pool.Close()
				defer pool.resetOldConns()
				locks, err := lockkeeper.New(New(pool.Pool), lockkeeper.Config{})
				require.NoError(t, err)
				defer locks.Close(t.Context())
				lease, err := locks.Mutex("leader").Try(t.Context())
				require.NoError(t, err)

				pool.hasFailedOver.Store(true)
				pool.before.DropTraffic(addr)
				for range tt.appCheckouts {
					go func() { _ = pool.Get().Close() }()
				}
				time.Sleep(3 * lockkeeper.DefaultTTL)

				assert.NoError(t, lease.Err())
				assert.LessOrEqual(t, pool.newConns.Load(), 2, "connections outside the pool")

				pool.resetOldConns()
				time.Sleep(lockkeeper.DefaultTTL)

				assert.NoError(t, lease.Release(t.Context()))
				assert.Equal(t, int(pool.newConns.Load()), pool.ActiveCount(), "only the pool's connections may remain")
			})
		})
	}
}
