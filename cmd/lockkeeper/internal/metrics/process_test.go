package metrics

import (
	"bytes"
	"errors"
	"log/slog"
	"net"
	"net/http"
	"os"
	"syscall"
	"testing"

	"github.com/lockkeeper/lockkeeper"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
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

func TestListenExitCodeSaysWhetherARestartCanHelp(t *testing.T) {
	for _, tt := range []struct {
		name  string
		cause error
		want  int
	}{
		{name: "busy port", cause: os.NewSyscallError("bind", syscall.EADDRINUSE), want: cli.ExitUnavailable},
		{name: "address not assigned yet", cause: os.NewSyscallError("bind", syscall.EADDRNOTAVAIL), want: cli.ExitUnavailable},
		{name: "privileged port", cause: os.NewSyscallError("bind", syscall.EACCES), want: cli.ExitUsage},
		{name: "malformed address", cause: &net.AddrError{Err: "missing port in address"}, want: cli.ExitUsage},
		{name: "unknown host", cause: &net.DNSError{IsNotFound: true}, want: cli.ExitUsage},
	} {
		t.Run(tt.name, func(t *testing.T) {
			assert.Equal(t, listenExitCode(&net.OpError{Op: "listen", Err: tt.cause}), tt.want)
		})
	}
}
