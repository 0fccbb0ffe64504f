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

// A reply on a client's first connection does not prove that the others are open. A call that picks one while it is
// being dialed ignores its context. See _pipe in https://github.com/redis/rueidis/blob/v1.0.80/mux.go.
func TestCallRespectsDeadlineWhileAnotherCallDials(t *testing.T) {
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
					_, _ = conn.Eval(ctx, "return 1", []string{"key"}, nil) // succeeds only on the first connection
					assert.LessOrEqual(t, time.Since(start), limit)
				})
			}
			synctest.Wait()
		}

		calls.Wait()
		time.Sleep(time.Minute) // lets the abandoned calls end
	})
}
