package rueidisconn

import (
	"context"
	"crypto/tls"
	"net"
	"sync"
	"sync/atomic"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/rueidis"

	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// An answer on the first connection of a client does not prove that its others are open. A call that meets one
// while it connects waits without its context, see _pipe in https://github.com/redis/rueidis/blob/v1.0.80/mux.go.
func TestDeadlineBesideAConnectingCall(t *testing.T) {
	t.Parallel()
	server := redistest.Start(t)
	synctest.Test(t, func(t *testing.T) {
		var dials atomic.Int32
		conn := New(connect(t, rueidis.ClientOption{
			InitAddress: []string{server.Addr()}, ForceSingleClient: true, PipelineMultiplex: 2,
			DialCtxFn: func(ctx context.Context, addr string, _ *net.Dialer, _ *tls.Config) (net.Conn, error) {
				if dials.Add(1) > 1 {
					<-ctx.Done()
					return nil, ctx.Err()
				}
				return new(redistest.Bridge).Dial(ctx, "tcp", addr)
			},
		}))
		var calls sync.WaitGroup
		defer calls.Wait()
		time.Sleep(time.Millisecond)
		for _, limit := range []time.Duration{time.Second, 100 * time.Millisecond} {
			for range 40 {
				calls.Go(func() {
					ctx, cancel := context.WithTimeout(t.Context(), limit)
					defer cancel()
					start := time.Now()
					_, _ = conn.Eval(ctx, "return 1", []string{"key"}, nil) // only those on the first connection succeed
					assert.LessOrEqual(t, time.Since(start), limit)
				})
			}
			synctest.Wait()
		}
		calls.Wait()
		time.Sleep(time.Minute) // the calls that were left behind end
	})
}
