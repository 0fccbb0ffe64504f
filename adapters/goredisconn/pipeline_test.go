package goredisconn_test

import (
	"context"
	"fmt"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/redis/go-redis/v9/auth"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/adapters/goredisconn"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A firewall connects a synctest bubble to real servers, and can silently drop the established connections.
type firewall struct {
	redistest.Bridge
	dialed, dropped atomic.Int64
}

func (f *firewall) dial(ctx context.Context, network, addr string) (net.Conn, error) {
	conn, err := f.Dial(ctx, network, addr)
	if err != nil {
		return nil, err
	}
	return filteredConn{Conn: conn, firewall: f, number: f.dialed.Add(1)}, nil
}

func (f *firewall) dropConnections() { f.dropped.Store(f.dialed.Load()) }

type filteredConn struct {
	net.Conn
	firewall *firewall
	number   int64
}

func (c filteredConn) Write(data []byte) (int, error) {
	if c.number <= c.firewall.dropped.Load() {
		return len(data), nil
	}
	time.Sleep(time.Millisecond) // makes concurrent requests overlap
	return c.Conn.Write(data)
}

type defaultUser struct{}

func (defaultUser) Subscribe(auth.CredentialsListener) (auth.Credentials, auth.UnsubscribeFunc, error) {
	return auth.NewBasicCredentials("default", "any password"), func() error { return nil }, nil
}

// Pipelines have their own pool: see PipelinePoolSize in go-redis's options.go.
func TestEvalWaitRecoversFromDroppedConnections(t *testing.T) {
	const idleConns, maxFailures = 8, 2
	server := redistest.Start(t)
	for name, credentials := range map[string]auth.StreamingCredentialsProvider{
		"no login":              nil,
		"streaming credentials": defaultUser{},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				var network firewall
				rdb := redis.NewClient(&redis.Options{
					Addr:                         server.Addr(),
					Dialer:                       network.dial,
					StreamingCredentialsProvider: credentials,
				})
				defer rdb.Close()
				conn := goredisconn.New(rdb)
				evalWait := func() error {
					ctx, cancel := context.WithTimeout(t.Context(), time.Second)
					defer cancel()
					_, _, err := conn.EvalWait(ctx, "return 1", []string{"key"}, nil, 0, 200*time.Millisecond)
					return err
				}
				var burst sync.WaitGroup
				for range idleConns {
					burst.Go(func() { assert.NoError(t, evalWait()) })
				}
				burst.Wait()

				network.dropConnections()
				failures := 0
				for failures < idleConns && evalWait() != nil {
					failures++
				}

				assert.LessOrEqual(t, failures, maxFailures)
				time.Sleep(time.Minute) // lets the pings end
			})
		})
	}
}

// A scriptCounter is a hook that counts EVALSHA commands.
type scriptCounter struct{ single, pipelined atomic.Int64 }

func (*scriptCounter) DialHook(next redis.DialHook) redis.DialHook { return next }

func (c *scriptCounter) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if cmd.Name() == "evalsha" {
			c.single.Add(1)
		}
		return next(ctx, cmd)
	}
}

func (c *scriptCounter) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return func(ctx context.Context, cmds []redis.Cmder) error {
		if cmds[0].Name() == "evalsha" {
			c.pipelined.Add(int64(len(cmds)))
		}
		return next(ctx, cmds)
	}
}

// A commandHook is a scriptCounter that ignores pipelines.
type commandHook struct{ scriptCounter }

func (*commandHook) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

// An embeddingConn stands for an application's own Conn. Its client uses the clock of the bubble.
type embeddingConn struct{ *goredisconn.Conn }

func (embeddingConn) InProcess() bool { return true }

// A transparentConn is an embeddingConn that counts as the adapter itself.
type transparentConn struct{ embeddingConn }

func (c transparentConn) Adapter() script.Runner { return c.Conn }

func TestClusterHooksSeePipelinedRequests(t *testing.T) {
	const leases, ttl = 60, time.Hour
	node := redistest.StartCluster(t, 1, 0)[0]
	adapter := func(c embeddingConn) lockkeeper.Conn { return transparentConn{c} }
	for name, tt := range map[string]struct {
		wrap                  func(embeddingConn) lockkeeper.Conn
		clusterHook, nodeHook redis.Hook
		wantPipelines         bool
	}{
		"adapter": {wrap: adapter, wantPipelines: true},
		"hooks handle pipelines": {
			wrap: adapter, clusterHook: new(scriptCounter), nodeHook: new(scriptCounter), wantPipelines: true,
		},
		"cluster hook ignores pipelines": {wrap: adapter, clusterHook: new(commandHook)},
		"node hook ignores pipelines":    {wrap: adapter, nodeHook: new(commandHook)},
		"custom Conn":                    {wrap: func(c embeddingConn) lockkeeper.Conn { return c }},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				defer time.Sleep(time.Minute) // goroutines of go-redis may outlive its Close
				addrs := []string{node.Addr()}
				rdb := redis.NewClusterClient(&redis.ClusterOptions{Addrs: addrs, Dialer: new(firewall).dial, PoolSize: 2 * leases})
				defer rdb.Close()
				if tt.clusterHook != nil {
					rdb.AddHook(tt.clusterHook)
				}
				if tt.nodeHook != nil {
					rdb.OnNewNode(func(node *redis.Client) { node.AddHook(tt.nodeHook) })
				}
				locks, err := lockkeeper.New(tt.wrap(embeddingConn{goredisconn.New(rdb)}), lockkeeper.Config{TTL: ttl})
				require.NoError(t, err)
				for i := range leases {
					_, err := locks.Mutex(fmt.Sprint(i)).Acquire(t.Context())
					require.NoError(t, err)
				}
				var hook scriptCounter
				rdb.AddHook(&hook)
				node.ResetStats(t)

				time.Sleep(ttl)
				pipelinedRenewals := hook.pipelined.Load()
				assert.NoError(t, locks.Close(t.Context()))

				assert.Equal(t, pipelinedRenewals > leases, tt.wantPipelines, "renewals")
				assert.Equal(t, hook.pipelined.Load() > pipelinedRenewals, tt.wantPipelines, "releases")
				assert.GreaterOrEqual(t, hook.single.Load()+hook.pipelined.Load(), node.Commands(t)["evalsha"])
				assert.Equal(t, node.Commands(t)["del"], leases)
			})
		})
	}
}
