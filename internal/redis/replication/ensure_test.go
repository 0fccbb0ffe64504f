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

// dialSentinel connects to a mock Sentinel that monitors a server with the run ID "primary", and one replica.
func dialSentinel(context.Context, string, string) (net.Conn, error) {
	const (
		replicas = "*1\r\n*6\r\n+runid\r\n+replica\r\n+ip\r\n+127.0.0.1\r\n+port\r\n+1\r\n"
		primary  = "*2\r\n+runid\r\n+primary\r\n"
		peers    = "*0\r\n"
	)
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

type dialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// withFrozenReplica returns the Replicas of a frozenReplicaConn, whose Sentinel is reached through dial.
func withFrozenReplica(dial dialFunc) *replication.Replicas {
	conn := new(frozenReplicaConn)
	conn.breaker = breaker.New(breaker.Client{Conn: conn, PoolSize: 20})
	return withSentinel(conn, dial)
}

func withSentinel(conn script.Runner, dial dialFunc) *replication.Replicas {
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

// A fakePrimary has one replica. Each script that it runs reports the state in its fields.
type fakePrimary struct {
	mu            sync.Mutex
	runID, replID string
	isReplicated  bool
	err           error
}

func (p *fakePrimary) changeAfter(d time.Duration, change func(*fakePrimary)) {
	time.AfterFunc(d, func() {
		p.mu.Lock()
		defer p.mu.Unlock()
		change(p)
	})
}

func (p *fakePrimary) EvalWait(context.Context, string, []string, []string, int, time.Duration) (any, int, error) {
	p.mu.Lock()
	defer p.mu.Unlock()

	offset, acknowledged := "1", 0
	if p.isReplicated {
		offset, acknowledged = "100", 1
	}
	info := "slave0:ip=127.0.0.1,port=1,state=online,offset=" + offset + "\nmaster_repl_offset:100\nmaster_replid:" + p.replID
	return []any{info, p.runID, "reply of " + p.runID}, acknowledged, p.err
}

func (p *fakePrimary) Eval(ctx context.Context, src string, keys, args []string) (any, error) {
	reply, _, err := p.EvalWait(ctx, src, keys, args, 0, 0)
	return reply, err
}

func (p *fakePrimary) EvalSha(ctx context.Context, sha string, keys, args []string) (any, error) {
	return p.Eval(ctx, sha, keys, args)
}

// ensureOn calls Ensure on a primary whose Sentinel is reached through dial.
func ensureOn(t *testing.T, primary *fakePrimary, dial dialFunc, need replication.Need) (any, error) {
	r := withSentinel(primary, dial)
	defer r.Close()
	ctx, cancel := context.WithTimeout(t.Context(), time.Minute)
	defer cancel()
	return r.Ensure(ctx, need, increment, []string{"key"}, nil)
}

func TestEnsureRerunsScriptOnNewPrimary(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := &fakePrimary{runID: "former primary", isReplicated: true}
		primary.changeAfter(time.Second, func(p *fakePrimary) { p.runID = "primary" })

		reply, err := ensureOn(t, primary, dialSentinel, replication.Need{})

		assert.NoError(t, err)
		assert.Equal(t, reply, "reply of primary")
	})
}

func TestEnsureRejectsReplacedPrimaryEvenIfItsReplicaAcknowledges(t *testing.T) {
	for name, need := range map[string]replication.Need{
		"promotable replicas": {},
		"one replica":         {AtLeast: 1},
		"only the primary":    {OnlyPrimary: true},
	} {
		t.Run(name, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				const timeout, retryInterval = 10 * time.Second, 100 * time.Millisecond
				start := time.Now()

				_, err := ensureOn(t, &fakePrimary{runID: "former primary", isReplicated: true}, dialSentinel, need)

				assert.ErrorIs(t, err, replication.ErrNotReplicated)
				assert.Equal(t, time.Since(start), timeout+retryInterval)
			})
		})
	}
}

func TestEnsureWithSentinelStillRequiresReplicaCount(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		primary := &fakePrimary{runID: "primary", isReplicated: true}

		_, err := ensureOn(t, primary, dialSentinel, replication.Need{AtLeast: 2})

		assert.ErrorContains(t, err, "1 of 2 replicas")
	})
}

func TestEnsureFailsIfSentinelsAreDown(t *testing.T) {
	synctest.Test(t, func(t *testing.T) {
		refuse := func(context.Context, string, string) (net.Conn, error) { return nil, io.ErrClosedPipe }

		_, err := ensureOn(t, &fakePrimary{runID: "primary", isReplicated: true}, refuse, replication.Need{})

		assert.ErrorContains(t, err, io.ErrClosedPipe.Error())
	})
}

func TestConfirmWritesDoubtsWritesDuringFailover(t *testing.T) {
	for before, wantDoubt := range map[string]error{"primary": nil, "former primary": replication.ErrNotReplicated} {
		t.Run("starts on the "+before, func(t *testing.T) {
			synctest.Test(t, func(t *testing.T) {
				primary := &fakePrimary{runID: before, isReplicated: true}
				r := withSentinel(primary, dialSentinel)
				defer r.Close()

				doubt, err := r.ConfirmWrites(t.Context(), "spare", func() error {
					primary.runID = "primary"
					return nil
				})

				assert.NoError(t, err)
				assert.ErrorIs(t, doubt, wantDoubt)
			})
		})
	}
}
