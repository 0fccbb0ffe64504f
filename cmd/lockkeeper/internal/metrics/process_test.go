package metrics

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/internal/test/assert"
	"github.com/lockkeeper/lockkeeper/internal/test/require"
)

// A SilentConn is for clients that send no request.
type SilentConn struct{ lockkeeper.Conn }

func (SilentConn) Ready() error { return nil }

func newLocks(t *testing.T) *lockkeeper.Client {
	t.Helper()
	locks, err := lockkeeper.New(SilentConn{}, lockkeeper.Config{})
	require.NoError(t, err)
	return locks
}

func TestCloseDoesNotWaitForInFlightRequests(t *testing.T) {
	started, unblock := make(chan struct{}), make(chan struct{})
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	p := newProcess(newLocks(t))
	p.serve(slog.New(slog.DiscardHandler), listener, func() error {
		close(started)
		<-unblock
		return nil
	})

	requestErr := make(chan error)
	go func() {
		response, err := http.Get("http://" + listener.Addr().String() + "/readyz")
		if err == nil {
			_ = response.Body.Close()
		}
		requestErr <- err
	}()
	<-started

	p.Close()

	assert.Error(t, <-requestErr, "the request must be aborted")
	close(unblock)
	(*Process)(nil).Close() // must not panic
}

// A brokenListener fails like one with a closed file descriptor.
type brokenListener struct{ net.Listener }

func (brokenListener) Accept() (net.Conn, error) { return nil, errors.New("broken") }

func TestProcessOutlivesItsListener(t *testing.T) {
	listener, err := new(net.ListenConfig).Listen(t.Context(), "tcp", "127.0.0.1:0")
	require.NoError(t, err)
	var log bytes.Buffer
	p := newProcess(newLocks(t))

	p.serve(slog.New(slog.NewTextHandler(&log, nil)), brokenListener{listener}, nil)
	p.serving.Wait()
	p.Trace("x").Late(0)
	p.Close()

	assert.Contains(t, log.String(), "the metrics server has failed")
	assert.Contains(t, log.String(), "broken")
}
