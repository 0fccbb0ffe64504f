package main

import (
	"context"
	"crypto/tls"
	"net"
	"time"

	redigo "github.com/gomodule/redigo/redis"
	"github.com/redis/go-redis/v9"
	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/adapters/redigoconn"
	"github.com/lockkeeper/lockkeeper/adapters/rueidisconn"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// The adapters. Half of the workers use go-redis and half use rueidis, and each adapter has a load generator.
const (
	onGoRedis = "go-redis"
	onRueidis = "rueidis"
	onRedigo  = "redigo"
)

// A link is a worker's connection to Redis.
type link struct {
	conn       lockkeeper.Conn
	close      func()
	ownCommand func(ctx context.Context) error // sends a command of the application through the same client
}

// dial connects to the worker's proxy for a server.
func (a *assignment) dial(ctx context.Context, dialer *net.Dialer, addr string) (net.Conn, error) {
	if proxy := a.Routes[addr]; proxy != "" {
		addr = proxy
	}

	return dialer.DialContext(ctx, "tcp", addr)
}

// connect makes a client with the options that the documentation shows. Rueidis connects at once,
// so connect tries until that works. It returns nil if ctx ends first.
func connect(ctx context.Context, a *assignment) (*link, error) {
	if a.Adapter == onGoRedis {
		rdb := a.goRedis()
		command := func(ctx context.Context) error { return rdb.Exists(ctx, generatorPrefix).Err() }
		return &link{goredisconn.New(rdb), func() { _ = rdb.Close() }, command}, nil // no request is in progress any more
	}

	if a.Adapter == onRedigo {
		return a.redigo(), nil
	}

	options := rueidis.ClientOption{
		InitAddress: a.Redis,
		Username:    a.User,
		Password:    a.Password,
		DialCtxFn: func(ctx context.Context, addr string, dialer *net.Dialer, _ *tls.Config) (net.Conn, error) {
			return a.dial(ctx, dialer, addr)
		},
	}
	if a.Topology == onSentinel {
		options.Sentinel.MasterSet = redistest.SentinelName
		options = rueidisconn.ForSentinel(options)
	} else {
		options.Dialer = net.Dialer{Timeout: 2 * time.Second, KeepAlive: time.Second}
		options.ConnWriteTimeout = 2 * time.Second // as rueidisconn advises
	}

	for ctx.Err() == nil {
		if client, err := rueidis.NewClient(options); err == nil {
			command := func(ctx context.Context) error {
				return client.Do(ctx, client.B().Exists().Key(generatorPrefix).Build()).Error()
			}
			return &link{rueidisconn.New(client), client.Close, command}, nil
		}

		pause(ctx, 50*time.Millisecond)
	}

	return nil, nil
}

func (a *assignment) goRedis() redis.UniversalClient {
	dial := func(ctx context.Context, _, addr string) (net.Conn, error) {
		return a.dial(ctx, &net.Dialer{Timeout: time.Second}, addr)
	}
	pool := 0 // the default
	if a.Scenes {
		pool = 200 // under overload on the slow link, the requests would wait for connections
	}

	if a.Generator {
		pool = generatorPool
	}

	switch a.Topology {
	case onSentinel:
		return redis.NewFailoverClient(&redis.FailoverOptions{
			MasterName: redistest.SentinelName, SentinelAddrs: a.Redis, Dialer: dial, DialTimeout: 3 * time.Second, ReadTimeout: time.Second,
			PoolSize: pool,
		})
	case onCluster:
		return redis.NewClusterClient(&redis.ClusterOptions{Addrs: a.Redis, Dialer: dial, PoolSize: pool})
	}

	return redis.NewClient(&redis.Options{Addr: a.Routes[a.Redis[0]], Username: a.User, Password: a.Password, PoolSize: pool})
}

// redigo returns a link over a bounded pool, as the adapter's documentation recommends. After a CPU stall, a load
// generator makes all of its overdue calls at once, and an unbounded pool would open a connection for each.
// TestOutageCausesNoConnectionStorm covers unbounded pools on a simulated clock.
func (a *assignment) redigo() *link {
	route := redigo.DialContextFunc(func(ctx context.Context, _, addr string) (net.Conn, error) {
		return a.dial(ctx, &net.Dialer{Timeout: time.Second}, addr)
	})
	pool := &redigo.Pool{MaxActive: generatorPool, MaxIdle: generatorPool, Wait: true, DialContext: func(ctx context.Context) (_ redigo.Conn, err error) {
		addr := a.Redis[0]
		if a.Topology == onSentinel {
			addr, err = redigoconn.PrimaryAddr(ctx, redistest.SentinelName, a.Redis, route)
		}

		if err != nil {
			return nil, err
		}

		return redigo.DialContext(ctx, "tcp", addr, route, redigo.DialUsername(a.User), redigo.DialPassword(a.Password))
	}}
	command := func(ctx context.Context) error {
		conn, err := pool.GetContext(ctx)
		if err != nil {
			return err
		}
		defer conn.Close()

		_, err = redigo.DoContext(conn, ctx, "EXISTS", generatorPrefix)
		return err
	}
	return &link{redigoconn.New(pool), func() { _ = pool.Close() }, command}
}
