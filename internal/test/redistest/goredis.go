package redistest

import (
	"context"
	"net"
	"testing"
)

// A DialFunc makes a connection.
type DialFunc = func(ctx context.Context, network, addr string) (net.Conn, error)

// GoRedisDialer returns dial for this version of go-redis. Before 9.23, go-redis leaves a connection to the garbage
// collector if the handshake fails (https://github.com/redis/go-redis/issues/3982), and a bubble would wait for it. For
// these versions, the connections are closed when the test ends.
func GoRedisDialer(tb testing.TB, version string, dial DialFunc) DialFunc {
	if version >= "9.23" {
		return dial
	}

	ended, end := context.WithCancel(context.Background())
	tb.Cleanup(end)
	return func(ctx context.Context, network, addr string) (net.Conn, error) {
		conn, err := dial(ctx, network, addr)
		if err == nil {
			context.AfterFunc(ended, func() { _ = conn.Close() })
		}

		return conn, err
	}
}
