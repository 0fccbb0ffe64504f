package replication_test

import (
	"context"
	"errors"
	"io"
	"net"
	"sync"
	"testing"
	"testing/synctest"
	"time"

	"github.com/lockkeeper/lockkeeper/internal/redis/breaker"
	"github.com/lockkeeper/lockkeeper/internal/redis/replication"
	"github.com/lockkeeper/lockkeeper/internal/redis/script"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A frozenReplicaConn connects, through a breaker, to a primary whose only replica acknowledges nothing.
type frozenReplicaConn struct{ breaker *breaker.Breaker }

func (*frozenReplicaConn) Eval(context.Context, string, []string, []string) (any, error) {
	const info = "slave0:ip=127.0.0.1,port=1,state=online,offset=1,lag=0\nmaster_repl_offset:100"
	return []any{info, "primary", int64(1)}, nil
}

func (c *frozenReplicaConn) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return c.Eval(ctx, sha, keys, args)
}

func (c *frozenReplicaConn) EvalWait(ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration) (any, int, error) {
	request := breaker.NewWaitRequest(src, keys, args, replicas, timeout)
	return c.breaker.EvalWait(ctx, request, func(ctx context.Context, r breaker.WaitRequest) (any, int, error) {
		if r.Replicas > 0 {
			time.Sleep(r.Timeout)
		}
		reply, err := c.Eval(ctx, src, keys, args)
		return reply, 0, err
	})
}

// dialSentinel connects to a mock Sentinel that monitors the primary of a frozenReplicaConn.
func dialSentinel(context.Context, string, string) (net.Conn, error) {
	const replicas, primary, peers = "*1\r\n*2\r\n+runid\r\n+replica\r\n", "*2\r\n+runid\r\n+primary\r\n", "*0\r\n"
	client, sentinel := net.Pipe()
	go func() {
		for request := make([]byte, 1024); ; {
			if _, err := sentinel.Read(request); err != nil {
				return
			}
			_, _ = io.WriteString(sentinel, replicas+primary+peers)
		}
	}()
	return client, nil
}

func TestOnlyPrimaryDoesNotQueueBehindAFrozenReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		conn := new(frozenReplicaConn)
		conn.breaker = breaker.New(breaker.Client{Conn: conn, PoolSize: 20})
		r := replication.NewReplicasWith(conn, replication.Policy{
			Sentinel: &replication.SentinelConfig{Name: "m", Addrs: []string{"127.0.0.1:1"}, Dial: dialSentinel},
		})
		defer r.Close()
		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()

		start := time.Now()
		var calls sync.WaitGroup
		for range 200 {
			calls.Go(func() {
				_, err := r.Ensure(ctx, replication.Need{OnlyPrimary: true}, script.Probe, []string{"key"}, nil)
				assert.NoError(t, err)
			})
		}
		calls.Wait()
		if got, want := time.Since(start), 200*time.Millisecond; got != want {
			t.Errorf("200 calls took %s, want one WAIT timeout of %s", got, want)
		}
	})
}

func TestCallAfterCloseLeavesNoSentinelConnection(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		var dialed []net.Conn
		dial := func(ctx context.Context, network, addr string) (net.Conn, error) {
			conn, err := dialSentinel(ctx, network, addr)
			dialed = append(dialed, conn)
			return conn, err
		}
		conn := new(frozenReplicaConn)
		conn.breaker = breaker.New(breaker.Client{Conn: conn, PoolSize: 20})
		r := replication.NewReplicasWith(conn, replication.Policy{
			Sentinel: &replication.SentinelConfig{Name: "m", Addrs: []string{"127.0.0.1:1"}, Dial: dial},
		})
		r.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := r.Ensure(ctx, replication.Need{OnlyPrimary: true}, script.Probe, []string{"key"}, nil)
		require.NoError(t, err)
		require.NotEqual(t, len(dialed), 0, "got no connection to the Sentinel, want at least one")
		for _, link := range dialed {
			if err := link.SetDeadline(time.Time{}); !errors.Is(err, io.ErrClosedPipe) {
				t.Errorf("using a connection: got %v, want %v", err, io.ErrClosedPipe)
				_ = link.Close() // ends the mock's goroutine
			}
		}
	})
}
