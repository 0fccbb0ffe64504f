package servecmd

import (
	"context"
	"fmt"
	"net"
	"strconv"

	"github.com/spf13/cobra"

	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/cli"
	"github.com/lockkeeper/lockkeeper/cmd/lockkeeper/internal/metrics"
	"github.com/lockkeeper/lockkeeper/internal/monitor"
	"github.com/lockkeeper/lockkeeper/internal/web"
)

// defaultListen is the default of --listen.
const defaultListen = "127.0.0.1:7575"

// Command returns the command serve.
func Command(a *cli.App) *cobra.Command {
	s := server{App: a}
	c := &cobra.Command{
		Use:   "serve",
		Short: "Show everything on a web page, and answer monitors and programs over HTTP",
		Long: `Serve the state of all schedules, flushes and locks on this Redis, until Ctrl-C: a web page for
people, and checks, metrics and JSON for programs.

The server finds everything by its keys on Redis, and needs no file. It answers on these paths:
  /                              the web page
  /healthz                       200 while this process lives
  /readyz                        200 if Redis answers, and 503 if not
  /check/schedule/SCHEDULE/JOB   200 if the job is well, and 503 if not, with the reason
  /check/flush/JOB?max_age=60s   the same for a flush
  /check/lock/NAME               200 if the lock is held; with ?held=false, if it is free
  /metrics                       for Prometheus
  /api/v1/status                 everything as JSON; docs/reference/json-and-metrics.md
                                 lists the other paths

Without --users, every client may look, so --listen takes only addresses that no other machine
can reach. From another machine, use a tunnel: ssh -L 7575:127.0.0.1:7575 HOST

With a file of users, the server can listen on any address, and some users may act: run a job
now, stop a run and read its output, pause and resume, break a lock. Each line has a name, a
bcrypt hash or a token, and look or act. serve user prints such a line.`,
		Example: `  lockkeeper serve
  curl -f http://127.0.0.1:7575/check/schedule/nightly/report
  lockkeeper serve --lock-metrics 'report:*'
  lockkeeper serve user ann --act >> users.txt
  lockkeeper serve --listen :7575 --host web-1 --users users.txt`,
		Annotations: map[string]string{cli.Runs: "true"},
		Args:        cli.NoArgs,
		RunE:        func(c *cobra.Command, _ []string) error { return s.run(c.Context()) },
	}
	c.Flags().StringVar(&s.listen, "listen", defaultListen, "`address` and port to listen on")
	c.Flags().StringSliceVar(&s.hosts, "host", nil, "`name` or name:port under which browsers reach the server or its proxy; localhost and IP addresses always work")
	c.Flags().StringVar(&s.locks, "lock-metrics", "", "`pattern` of the locks that have metrics of their own, 1000 at most")
	c.Flags().BoolVar(&s.outputForAll, "output-for-all", false, "show the output of runs, which can hold secrets, also to users who may only look")
	s.access.add(c.Flags())
	c.AddCommand(userCommand(a))
	return c
}

// A server is the command with its flags.
type server struct {
	*cli.App
	listen       string
	hosts        []string
	locks        string
	outputForAll bool
	access
}

func (s *server) run(ctx context.Context) error {
	if err := s.access.open(s.Log, s.listen); err != nil {
		return err
	}
	redis, err := s.Connect()
	if err != nil {
		return err
	}
	defer redis.Close()
	locks, err := s.NewLocks(redis.WatchOutages(s.Log), 0)
	if err != nil {
		return err
	}
	defer func() { _ = locks.Close(context.Background()) }() // it holds no lock
	listener, err := new(net.ListenConfig).Listen(ctx, "tcp", s.listen)
	if err != nil {
		return fmt.Errorf("can't listen on %s: %w", s.listen, err)
	}
	listener, scheme := s.withTLS(listener)
	redis.WarnOfPart(ctx, s.App)
	collector := monitor.NewCollector(locks)
	collector.Commands = s.StandaloneCommands()
	defer collector.Close()
	collector.Record()
	s.Log.Info("serve: started", "url", scheme+"://"+reachable(listener.Addr()), "redis", redis.Address)
	err = web.Serve(ctx, listener, web.Handler(web.Config{
		Collector: collector,
		Metrics:   metrics.Handler(&metrics.Fleet{Collector: collector, Locks: s.locks}),
		Hosts:     s.hosts,
		Log:       s.Log,

		OutputForAll: s.outputForAll,
		Authenticate: s.authenticate(),
	}))
	if ctx.Err() != nil {
		return nil
	}
	return err
}

// reachable returns the address as a browser on this machine can open it.
func reachable(address net.Addr) string {
	if tcp, ok := address.(*net.TCPAddr); ok && tcp.IP.IsUnspecified() {
		return net.JoinHostPort("localhost", strconv.Itoa(tcp.Port))
	}
	return address.String()
}
