package replication_test

import (
	"context"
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

func (c *frozenReplicaConn) EvalWait(
	ctx context.Context, src string, keys, args []string, replicas int, timeout time.Duration,
) (any, int, error) {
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

// withFrozenReplica returns the Replicas of a frozenReplicaConn, whose Sentinel is reached through dial.
func withFrozenReplica(dial func(context.Context, string, string) (net.Conn, error)) *replication.Replicas {
	conn := new(frozenReplicaConn)
	conn.breaker = breaker.New(breaker.Client{Conn: conn, PoolSize: 20})
	return replication.NewReplicasWith(conn, replication.Policy{
		Sentinel: &replication.SentinelConfig{Name: "m", Addrs: []string{"127.0.0.1:1"}, Dial: dial},
	})
}

func TestOnlyPrimaryDoesNotQueueBehindAFrozenReplica(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		const waitTimeout = 200 * time.Millisecond
		r := withFrozenReplica(dialSentinel)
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

		assert.Equal(t, time.Since(start), waitTimeout, "all calls together must take one WAIT timeout")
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
		r := withFrozenReplica(dial)
		r.Close()

		ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
		defer cancel()
		_, err := r.Ensure(ctx, replication.Need{OnlyPrimary: true}, script.Probe, []string{"key"}, nil)

		require.NoError(t, err)
		require.Greater(t, len(dialed), 0, "the call must connect to the Sentinel")
		for _, conn := range dialed {
			assert.ErrorIs(t, conn.SetDeadline(time.Time{}), io.ErrClosedPipe)
			_ = conn.Close() // ends the mock's goroutine if the check has failed
		}
	})
}
