package bench

import (
	"bytes"
	"cmp"
	"context"
	"errors"
	"fmt"
	"net"
	"strings"
	"sync/atomic"
	"syscall"
	"testing"
	"testing/synctest"
	"time"

	"github.com/redis/go-redis/v9"
	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/clitest"
	"github.com/lockkeeper/lockkeeper/internal/test/redistest"
)

// scriptLatency is the simulated round-trip time of each script.
const scriptLatency = 20 * time.Millisecond

// A simulation runs the benchmark against a real Redis with a fake clock, so that its results don't depend on the
// machine. The clock of a synctest bubble doesn't advance while a goroutine waits for the network.
type simulation struct {
	server *redistest.Server
	url    string // defaults to the server's URL

	// onScript, if set, receives each script with its keys and can make it fail. interrupt acts like Ctrl-C.
	onScript func(request string, interrupt func()) error

	interrupt func()
	pinger    *redistest.Conn
}

func (s simulation) run(t *testing.T, args ...string) (r clitest.Result) {
	t.Helper()
	command := func(a *cli.App) *cobra.Command { return newCommand(a, s.runSteps) }
	program := cli.Program{Sections: []cli.Section{{Commands: []cli.Command{command}}}}

	synctest.Test(t, func(t *testing.T) {
		ctx, cancel := context.WithCancel(t.Context())
		s.interrupt, s.pinger = cancel, redistest.NewConn(s.server.Addr())
		defer s.pinger.Close()

		var stdout, stderr clitest.SyncBuffer
		defaults := []string{"bench", "--redis", cmp.Or(s.url, s.server.URL()), "--goroutines=4", "--leases=20"}
		r.Code = program.Run(ctx, append(defaults, args...), nil, &stdout, &stderr, nil)
		r.Stdout, r.Stderr = stdout.String(), stderr.String()
		time.Sleep(time.Minute) // let the remaining go-redis goroutines exit
	})
	return r
}

func (s *simulation) runSteps(ctx context.Context, o Options) (*Result, error) {
	open := o.Open
	o.inProcessDelay = scriptLatency
	o.Open = func() (*cli.Server, error) {
		server, err := open()
		if err == nil {
			server.Redis.AddHook(s)
		}
		return server, err
	}
	return Run(ctx, o)
}

func (s *simulation) ProcessPipelineHook(next redis.ProcessPipelineHook) redis.ProcessPipelineHook {
	return next
}

func (s *simulation) ProcessHook(next redis.ProcessHook) redis.ProcessHook {
	return func(ctx context.Context, cmd redis.Cmder) error {
		if strings.HasPrefix(cmd.Name(), "eval") {
			time.Sleep(scriptLatency)
			if s.onScript != nil {
				if err := s.onScript(fmt.Sprint(*cmd.Args()[1].(*string), cmd.Args()[2:]), s.interrupt); err != nil {
					return err
				}
			}
		}
		return next(ctx, cmd)
	}
}

func (s *simulation) DialHook(redis.DialHook) redis.DialHook {
	return func(_ context.Context, network, addr string) (net.Conn, error) {
		conn, err := net.Dial(network, addr)
		if err != nil {
			return nil, err
		}
		return &simulatedConn{Conn: conn, pinger: s.pinger}, nil
	}
}

// A simulatedConn ignores deadlines, which would use the real clock. After subscribing, it polls, because blocking
// on a message would stop the fake clock forever.
type simulatedConn struct {
	net.Conn
	pinger        *redistest.Conn
	hasSubscribed atomic.Bool
}

func (*simulatedConn) SetDeadline(time.Time) error      { return nil }
func (*simulatedConn) SetReadDeadline(time.Time) error  { return nil }
func (*simulatedConn) SetWriteDeadline(time.Time) error { return nil }

func (c *simulatedConn) Write(b []byte) (int, error) {
	if bytes.HasPrefix(b, []byte("*2\r\n$9\r\nsubscribe\r\n")) {
		c.hasSubscribed.Store(true)
	}
	return c.Conn.Write(b)
}

func (c *simulatedConn) Read(b []byte) (int, error) {
	for c.hasSubscribed.Load() && c.isEmpty() {
		time.Sleep(scriptLatency)
		_, _ = c.pinger.Do(context.Background(), "PING") // the clock must not advance while Redis waits for the CPU
	}
	return c.Conn.Read(b)
}

func (c *simulatedConn) isEmpty() bool {
	raw, err := c.Conn.(*net.TCPConn).SyscallConn()
	if err == nil {
		peek := func(fd uintptr) { _, _, err = syscall.Recvfrom(int(fd), make([]byte, 1), syscall.MSG_PEEK) }
		_ = raw.Control(peek) // fails after Close
	}
	return errors.Is(err, syscall.EAGAIN)
}
